package deadlock

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantOneVictim waits for all calls and returns the only one that got ErrDeadlock. The
// others must have acquired their locks.
func wantOneVictim(z *fixture.Env, calls ...*fixture.NestedCall) *fixture.NestedCall {
	z.Helper()
	victims := z.Victims(calls...)
	if len(victims) != 1 {
		z.Fatalf("got %d victims, want 1", len(victims))
	}
	return victims[0]
}

// wantStillWaiting fails the test if any call returns within d.
func wantStillWaiting(z *fixture.Env, d time.Duration, calls ...*fixture.NestedCall) {
	z.Helper()
	time.Sleep(d)
	for i, c := range calls {
		select {
		case <-c.Done:
			z.Fatalf("call %d: got %v, want it to keep waiting", i, c.Err)
		default:
		}
	}
}

// startCycle makes each client hold one lock and wait for that of the next.
func startCycle(z *fixture.Env, open func(*holdfast.Client, string) holdfast.Lock, clients ...*holdfast.Client) []*fixture.NestedCall {
	calls := make([]*fixture.NestedCall, len(clients))
	for i, c := range clients {
		calls[i] = z.HoldOuter(open(c, fmt.Sprint("lock", i)))
	}
	for i, c := range clients {
		calls[i].WaitFor(z.Context(), open(c, fmt.Sprint("lock", (i+1)%len(clients))))
	}
	return calls
}

// clientField reads a field of the client key of "billing".
func clientField(z *fixture.Env, name string) string {
	text, _ := z.Server.Do(z.Ctx(), "HGET", "holdfast_client:billing", name).Text()
	return text
}

// injectOnClientKeys applies d to all commands through the proxy that name a client key.
func injectOnClientKeys(z *fixture.Env, d faultproxy.Decision) {
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if strings.Contains(fmt.Sprint(c.Args), "holdfast_client:") {
			return d
		}
		return faultproxy.Pass
	})
}
