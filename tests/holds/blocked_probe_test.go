package holds

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/hostfault"
)

// A hook blocks HELLO, so the publish mode stays unknown. When a multi lock loses one
// member, the release of the other must not wait for that mode, because it would delay
// the report of every other loss that the same renewal has found.
func TestABlockedProbeDoesNotDelayTheReportOfALoss(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const lease, locks = 9 * time.Second, 10
		gate, rdb := new(hostfault.Gate), z.Dial(z.Server.Addr())
		defer gate.Open()
		openConnections(z, rdb, 10) // a new connection would send HELLO too
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if strings.EqualFold(cmd.Name(), "hello") {
				gate.Pass()
			}
			return nil
		}))
		gate.Block()
		c := z.NewClient(rdb, holdfast.WithWatchdogTimeout(lease), fixture.WithoutClientInfo)
		lost := make(chan struct{}, locks)
		for i := range locks {
			gone := fmt.Sprint("gone:", i)
			h := z.MustLock(c.MultiLock(c.RLock(gone), c.RLock(fmt.Sprint("other:", i))))
			context.AfterFunc(h.Context(context.Background()), func() { lost <- struct{}{} })
			z.Exec("DEL", gone)
		}
		z.Await(lease, "the first hold is lost", lost)
		start := time.Now()
		for range locks - 1 {
			z.Await(lease, "another hold is lost", lost)
		}
		z.WantWithin(0, "reporting the other losses", start)
		if gate.Stopped.Load() == 0 {
			z.Error("got no HELLO, want a blocked one")
		}
	})
}

// openConnections fills the pool of rdb with n connections that are ready for use.
func openConnections(z *fixture.Env, rdb *redis.Client, n int) {
	for range n {
		conn := rdb.Conn()
		defer conn.Close()
		z.WantError("PING", conn.Ping(z.Ctx()).Err(), nil)
	}
}
