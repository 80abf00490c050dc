package deadlock

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The waiting call's context carries a released hold, a live hold and a permit. Only the
// live hold is published.
func TestOnlyLiveHoldsOfLocksArePublishedAsEdges(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(holdfast.WithClientID("billing"))
		z.MustLock(z.Other)
		unlocked, live := z.MustLock(c.RLock("a")), z.MustLock(c.RLock("b"))
		permit, _ := c.Semaphore("s", holdfast.WithInitialPermits(1)).Acquire(z.Ctx(), 1)
		ctx := context.WithoutCancel(permit.Context(live.Context(unlocked.Context(z.Ctx()))))
		fixture.StartWaiter(ctx, c.RLock("orders"))
		z.MustUnlock(unlocked)
		time.Sleep(2500 * time.Millisecond)
		if got, want := clientField(z, "calls"), fmt.Sprintf(`"holds":[%q]`, live.Owner()); !strings.Contains(got, want) {
			z.Errorf("got %s, want %s", got, want)
		}
	})
}

// A client has 300 nested calls that wait for a lock with a short or a long name. Its
// client key lists some of them, but at most 250 and in at most 256 kB.
func TestThePublishedCallsStayWithinTheirLimits(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"short", strings.Repeat("\x00", 500)} {
		redistest.RunVirtual(t, fmt.Sprint(len(name), " bytes"), func(t *testing.T) {
			z := fixture.New(t)
			c := z.DirectClient(holdfast.WithClientID("billing"))
			z.MustLock(z.DirectClient().RLock(name))
			ctx := z.MustLock(c.RLock("outer")).Context(z.Context())
			for range 300 {
				fixture.StartWaiter(ctx, c.RLock(name))
			}
			time.Sleep(2500 * time.Millisecond)
			calls := clientField(z, "calls")
			if n := strings.Count(calls, `"id"`); n == 0 || n > 250 || len(calls) > 256<<10 {
				t.Errorf("got %d calls in %d bytes, want 1 to 250 in at most 256 kB", n, len(calls))
			}
		})
	}
}

// While replies are lost, later writes of the client key repeat the sequence number. The
// confirmation of a cycle relies on this; see package waitgraph.
func TestTheSequenceNumberAdvancesOnlyAfterAnAcknowledgedWrite(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.MaxRetries = -1 }), holdfast.WithClientID("billing"))
		z.MustLock(z.Other)
		z.HoldOuter(c.RLock("outer")).WaitFor(z.Context(), c.RLock("orders"))
		time.Sleep(3500 * time.Millisecond)
		injectOnClientKeys(z, faultproxy.DropReply)
		time.Sleep(2 * time.Second)
		seq, at := clientField(z, "seq"), clientField(z, "at")
		time.Sleep(4 * time.Second)
		if later := clientField(z, "seq"); seq == "1" || later != seq || clientField(z, "at") == at {
			z.Errorf("got %s and then %s, want a number above 1 that later writes repeat", seq, later)
		}
	})
}
