package waiting

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// One server is down, and a distant one is still marked unresponsive from an earlier stall.
// A majority is available, so the call must wait for the busy lock.
func TestARecoveredQuorumServerDoesNotUseUpARetryPolicy(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		holder, retry := occupy(z, "quorum"), holdfast.WithRetry(pauses(3, 10*time.Millisecond))
		var delay atomic.Int64
		distant := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.DB = 2 })
		distant.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
			time.Sleep(time.Duration(delay.Load()))
			return send()
		}))
		p := newProcess(z, 0, retry)
		p.clients[2] = z.NewClient(distant, retry)
		acquire := p.open("quorum")

		delay.Store(int64(time.Second))
		_, err := acquire(z.Ctx(), holdfast.WithWait(0))
		z.WantError("Lock during the stall", err, holdfast.ErrNotAcquired)
		time.Sleep(2 * time.Second)
		delay.Store(int64(50 * time.Millisecond))
		time.Sleep(time.Minute)

		p.down.Store(1)
		w := startCalls(z, 1, acquire)[0]
		time.Sleep(time.Second)
		z.MustUnlock(holder)
		z.AwaitAndUnlock(time.Second, w)
	})
}
