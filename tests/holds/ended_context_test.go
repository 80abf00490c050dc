package holds

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestWithoutHoldsKeepsValuesAndTheTraceButNoCancellation(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		type tenantKey struct{}
		span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
		request := trace.ContextWithSpanContext(context.WithValue(z.Ctx(), tenantKey{}, "acme"), span)
		request, cancel := context.WithTimeout(request, time.Minute)
		h := z.MustLock(z.Lock)
		detached := holdfast.WithoutHolds(h.Context(request))
		z.MustUnlock(h)
		cancel()

		if got := detached.Value(tenantKey{}); got != "acme" || !trace.SpanContextFromContext(detached).Equal(span) {
			z.Errorf("got the value %v and the span %v, want those of the request", got, trace.SpanContextFromContext(detached))
		}
		if _, limited := detached.Deadline(); limited || detached.Done() != nil || context.Cause(detached) != nil {
			z.Errorf("got a deadline: %v, and the cause %v, want a context that is never done", limited, context.Cause(detached))
		}
		var none context.Context
		z.WantError("WithoutHolds of a nil context", holdfast.WithoutHolds(none).Err(), nil)
	})
}

// A hold that is acquired later is reentrant as usual.
func TestWithoutHoldsHidesOnlyEarlierHolds(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		outer := z.MustLock(z.Lock)
		stock := z.Client.RLock("stock")
		z.WantError("Do", stock.Do(holdfast.WithoutHolds(outer.Context(z.Ctx())), func(held context.Context) error {
			_, err := z.Lock.TryLock(held, 0, 0)
			z.WantError("the earlier lock", err, holdfast.ErrNotAcquired)
			return stock.Do(held, func(context.Context) error { return nil }, holdfast.WithWait(0))
		}), nil)
		z.MustUnlock(outer)
	})
}

// The goroutine waits for "orders", and another client holds that and waits for "stock". The
// goroutine does not keep "stock" locked, so the two calls form no cycle.
func TestWaitingWithoutHoldsIsNoDeadlock(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(2, holdfast.WithDeadlockDetection())
		stock, orders := z.MustLock(c[0].RLock("stock")), z.MustLock(c[1].RLock("orders"))
		nested := fixture.StartWaiter(orders.Context(context.Background()), c[1].RLock("stock"))
		time.Sleep(time.Second) // the younger call would be the victim
		_, err := c[0].RLock("orders").TryLock(holdfast.WithoutHolds(stock.Context(z.Ctx())), 15*time.Second, 0)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		z.MustUnlock(stock)
		z.AwaitAndUnlock(time.Second, nested)
		z.MustUnlock(orders)
	})
}

// An outage is the usual reason for a loss. In the last three cases, the member "stock" is still
// held by an outer hold of a longer lease, and Redis cannot confirm that.
func TestALostHoldIsNotHeldWhileRedisIsDown(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(c []*holdfast.Client) holdfast.Lock{
		"plain":  func(c []*holdfast.Client) holdfast.Lock { return c[0].RLock("orders") },
		"quorum": ordersQuorum,
		"multi": func(c []*holdfast.Client) holdfast.Lock {
			return c[0].MultiLock(c[0].RLock("orders"), c[0].RLock("stock"))
		},
		"quorum of two": func(c []*holdfast.Client) holdfast.Lock {
			return c[0].RedLock(c[0].RLock("stock"), c[1].RLock("stock"))
		},
		"multi with a quorum": func(c []*holdfast.Client) holdfast.Lock {
			return c[0].MultiLock(ordersQuorum(c), c[0].RLock("stock"))
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			servers := []*fixture.Env{fixture.New(t), fixture.New(t), fixture.New(t)}
			z, clients := servers[0], []*holdfast.Client{}
			for _, server := range servers {
				clients = append(clients, server.DirectClient())
			}
			outer := z.MustLock(clients[0].RLock("stock"), holdfast.WithLease(time.Hour))
			l := open(clients)
			h, err := l.TryLock(outer.Context(context.Background()), time.Second, 10*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			held := h.Context(outer.Context(context.Background()))
			for _, server := range servers {
				server.Server.Kill()
			}
			<-held.Done()
			if isHeld, err := l.IsHeld(held); isHeld || err != nil {
				t.Errorf("IsHeld: got %v, %v, want false and no error", isHeld, err)
			}
		})
	}
}

// Only the end of a hold is ignored.
func TestIsHeldFailsIfTheCallerCancelsTheContextOfALiveHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock)
		ctx, cancel := context.WithCancel(h.Context(z.Ctx()))
		cancel()
		_, err := z.Lock.IsHeld(ctx)
		z.WantError("IsHeld", err, context.Canceled)
		z.MustUnlock(h)
	})
}

// Close leaves the owners in place, so that Unlock can still release their locks.
func TestAHoldThatCloseEndedIsNotHeld(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		closing, member := z.DirectClient(), z.Client.RLock("stock")
		multi := z.Client.MultiLock(closing.RLock("orders"), member)
		h := z.MustLock(multi)
		held := h.Context(z.Ctx())
		z.WantError("Close", closing.Close(), nil)
		<-held.Done()
		for _, l := range []holdfast.Lock{multi, closing.RLock("orders"), member, z.Client.RLock("unrelated")} {
			if isHeld, err := l.IsHeld(held); isHeld || err != nil {
				z.Errorf("IsHeld of %s: got %v, %v, want false and no error", l.Name(), isHeld, err)
			}
		}
		z.MustUnlock(h)
	})
}

func TestIsHeldKeepsTheDeadlineOfAnEndedReentry(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.DirectClient().RLock("orders")
		limited, cancel := context.WithTimeout(z.MustLock(l).Context(z.Ctx()), 2*time.Second)
		defer cancel()
		began := time.Now()
		_ = l.Do(limited, func(reentered context.Context) error { limited = reentered; return nil })
		z.Server.Kill()
		_, err := l.IsHeld(limited)
		z.WantError("IsHeld", err, holdfast.ErrUnavailable)
		if took := time.Since(began); took > 2*time.Second {
			z.Errorf("got the error after %v, want it by the deadline of 2s", took)
		}
	})
}
