package telemetry

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// wantLatest checks an attribute of the latest span with the given name.
func wantLatest(z *fixture.Env, r fixture.Recorder, span, key, want string) {
	z.Helper()
	spans, got := r.Ended(z, span), ""
	for _, a := range spans[len(spans)-1].Attributes() {
		if string(a.Key) == key {
			got = a.Value.Emit()
		}
	}
	if got != want {
		z.Errorf("%s of %s: got %q, want %q", key, span, got, want)
	}
}

// Each way of waiting is tried twice, because a later call starts at the member that was busy.
func TestTheSpanOfARefusedMultiLockNamesTheBusyMember(t *testing.T) {
	t.Parallel()
	for name, member := range map[string]func(c, other *holdfast.Client, name string) holdfast.Lock{
		"plain": func(c, _ *holdfast.Client, name string) holdfast.Lock { return c.RLock(name) },
		"fair":  func(c, _ *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) },
		"polling": func(c, _ *holdfast.Client, name string) holdfast.Lock {
			return c.RLock(name, holdfast.WithPolling(fixture.ConstantBackoff))
		},
		"quorum": func(c, other *holdfast.Client, name string) holdfast.Lock {
			return c.RedLock(c.RLock(name), other.RLock(name))
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, r := fixture.New(t), fixture.NewRecorder()
			c, other := z.DirectClient(r.Options()...), fixture.New(t).Client
			seats := c.MultiLock(member(c, other, "seat:1"), member(c, other, "seat:2"), member(c, other, "seat:3"))
			busy := z.MustLock(z.Client.RLock("seat:2"))
			for _, wait := range []time.Duration{0, 50 * time.Millisecond, time.Second, time.Second} {
				_, err := seats.TryLock(z.Ctx(), wait, 0)
				z.WantError("TryLock", err, holdfast.ErrNotAcquired)
				wantLatest(z, r, tracing.SpanAcquire, "lock.member", "seat:2")
			}

			request, cancel := context.WithCancel(z.Ctx())
			time.AfterFunc(time.Second, cancel)
			_, err := seats.Lock(request)
			z.WantError("Lock", err, context.Canceled)
			wantLatest(z, r, tracing.SpanAcquire, "lock.member", "seat:2")

			z.MustUnlock(busy)
			z.MustUnlock(z.MustLock(seats))
			wantLatest(z, r, tracing.SpanAcquire, "lock.member", "")
		})
	}
}

// An errgroup cancels its other calls with the first error as the cause.
func TestASpanDoesNotNameTheMemberOfAnotherCall(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		c := z.DirectClient(r.Options()...)
		busy := z.MustLock(z.Lock)
		_, refusal := c.MultiLock(c.RLock("orders"), c.RLock("stock")).TryLock(z.Ctx(), 0, 0)
		ctx, cancel := context.WithCancelCause(z.Ctx())
		time.AfterFunc(time.Second, func() { cancel(refusal) })
		_, err := c.RLock("orders").Lock(ctx)
		z.WantError("Lock", err, context.Canceled)
		wantLatest(z, r, tracing.SpanAcquire, "lock.member", "")
		z.MustUnlock(busy)
	})
}

// Both leases are 30 s long. The caller's context is that of a hold with the other type.
func TestSpansSayWhetherTheLeaseIsFixed(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		c, other := z.DirectClient(r.Options()...), fixture.New(z.T).Client
		for _, acquire := range []fixture.AcquireFunc{
			c.RLock("plain").Lock,
			c.FairLock("fair").Lock,
			c.MultiLock(c.RLock("a"), c.RLock("b")).Lock,
			c.RedLock(c.RLock("quorum"), other.RLock("quorum")).Lock,
			fixture.AcquirePermits(c.Semaphore("semaphore", holdfast.WithInitialPermits(1)).Acquire, 1),
		} {
			for lease, want := range map[time.Duration]string{0: "renewed", 30 * time.Second: "fixed"} {
				outer := z.MustLock(c.RLock("outer"), holdfast.WithLease(30*time.Second-lease))
				h, err := acquire(outer.Context(z.Ctx()), holdfast.WithLease(lease))
				if err != nil {
					z.Fatal(err)
				}
				z.MustUnlock(h)
				wantLatest(z, r, tracing.SpanAcquire, "lock.lease_type", want)
				wantLatest(z, r, tracing.SpanHold, "lock.lease_type", want)
				z.MustUnlock(outer)
			}
		}
	})
}
