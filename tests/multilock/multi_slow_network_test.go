package multilock_test

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// An atomic acquire waits for the reply to a PING, which here takes 600 ms. A single
// attempt still succeeds, because the acquire is not replaced before that reply arrives.
func TestAMultiLockIsAcquiredOverASlowNetwork(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 5 * time.Second }))
		multi := c.MultiLock(c.RLock("orders"), c.RLock("users"))
		z.MustUnlock(z.MustLock(multi))
		z.Proxy.Random("PING", faultproxy.Chance{P: 1, Decision: faultproxy.DelayReply(600 * time.Millisecond)})
		z.MustUnlock(z.MustLock(multi, holdfast.WithWait(0)))
	})
}
