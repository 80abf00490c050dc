package configuration

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// If either the hold or the call has the option, Lock, TryLock and Do with the hold's
// context return ErrDeadlock and not ErrNotAcquired, also through a multi lock. The hold
// stays valid. After Unlock, the same context acquires normally.
func TestWithoutReentryMakesReentryFailWithErrDeadlock(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		plain, nonReentrant := kind.Lock(z.Client, "orders"), kind.Lock(z.Client, "orders", holdfast.WithoutReentry())
		for _, c := range []struct {
			name         string
			outer, inner holdfast.Lock
		}{
			{"option on both", nonReentrant, nonReentrant},
			{"option on the hold", nonReentrant, plain},
			{"option on the call", plain, nonReentrant},
			{"option on two handles", nonReentrant, kind.Lock(z.Client, "orders", holdfast.WithoutReentry())},
			{"reentry by a multi lock", nonReentrant, z.Client.MultiLock(z.Client.RLock("stock"), plain)},
			{"reentry into a multi hold", z.Client.MultiLock(z.Client.RLock("stock"), nonReentrant), plain},
		} {
			h := z.MustLock(c.outer)
			ctx := h.Context(z.Ctx())
			var all sync.WaitGroup
			for range 20 {
				all.Go(func() {
					_, err := c.inner.Lock(ctx)
					z.WantError(c.name+": Lock", err, holdfast.ErrDeadlock)
					if errors.Is(err, holdfast.ErrNotAcquired) {
						z.Errorf("%s: got ErrNotAcquired too, want only ErrDeadlock", c.name)
					}
				})
			}
			all.Wait()
			_, err := c.inner.TryLock(ctx, 0, 0)
			z.WantError(c.name+": TryLock", err, holdfast.ErrDeadlock)
			z.WantError(c.name+": Do", c.inner.Do(ctx, func(context.Context) error { z.Error("Do: got a call of the function, want none"); return nil }), holdfast.ErrDeadlock)
			if held, err := nonReentrant.IsHeld(ctx); !held || err != nil {
				z.Errorf("%s: IsHeld: got %v %v, want true", c.name, held, err)
			}
			z.MustUnlock(h)
			next, err := c.inner.Lock(context.WithoutCancel(ctx)) // the hold in ctx has ended
			z.WantError(c.name+": Lock after Unlock", err, nil)
			z.MustUnlock(next)
		}
	})
}

// A reentry of the quorum lock returns ErrDeadlock, and the hold can still be unlocked.
func TestWithoutReentryOnItsMembersAppliesToAQuorumLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		var members []holdfast.Lock
		for range 3 {
			c := z.NewClient(redistest.Start(t).Client(t))
			members = append(members, c.RLock("orders", holdfast.WithoutReentry()))
		}
		red := z.Client.RedLock(members...)
		h := z.MustLock(red)
		_, err := red.Lock(h.Context(z.Ctx()))
		z.WantError("re-entry", err, holdfast.ErrDeadlock)
		z.MustUnlock(h)
	})
}

// The lock is renewed with its own short lease. After a reentry with the client's longer
// lease, it is renewed for the longer lease at the interval of the shorter one.
func TestWithRenewedLeaseOverridesTheWatchdogTimeout(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		short := kind.Lock(z.Client, "orders", holdfast.WithRenewedLease(fixture.ShortLease))
		h := z.MustLock(short)
		for range 4 {
			if ttl := z.TTL(); ttl <= 0 || ttl > fixture.ShortLease {
				z.Errorf("TTL: got %v, want at most %v", ttl, fixture.ShortLease)
			}
			_, err := z.Other.TryLock(z.Ctx(), fixture.ShortLease/2, 0)
			z.WantError("TryLock by another client", err, holdfast.ErrNotAcquired)
		}
		z.WantError("the hold", h.Err(), nil)

		long, err := z.Lock.Lock(h.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		if ttl := z.TTL(); ttl < 20*time.Second {
			z.Errorf("TTL: got %v, want the client's lease", ttl)
		}
		z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds())
		redistest.Eventually(z, fixture.ShortLease, "the next renewal restores the long lease", func() bool { return z.TTL() > 20*time.Second })
		z.MustUnlock(h)
		z.MustUnlock(long)
		z.AwaitFree(fixture.Slack)
	})
}

// The waiter is in the same client, but must acquire with a new owner and its own lease.
func TestAHoldIsNotHandedOverToAWaiterWithAnotherLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Client.RLock("orders", holdfast.WithRenewedLease(fixture.ShortLease)))
		z.MustUnlock(h)
		z.Await(fixture.Timeout, "the waiter has the lock", w.Done)
		z.WantError("the waiter", w.Err, nil)
		if ttl := z.TTL(); ttl > fixture.ShortLease || w.Hold.Owner() == h.Owner() {
			z.Errorf("got a TTL of %v and owner %s, want at most %v and a new one", ttl, w.Hold.Owner(), fixture.ShortLease)
		}
		z.MustUnlock(w.Hold)
	})
}

// A renewed lease, token retention or minimum hold time out of range fails Lock with
// ErrInvalidDuration and a text that explains it. A plain lock rejects WithTokenRetention
// altogether.
func TestInvalidLockOptionsAreRejectedByName(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for _, c := range []struct {
			err  error
			word string
		}{
			{lockError(z, z.Client.RLock("orders", holdfast.WithRenewedLease(0))), "renewed lease must be at least 100ms, got 0s"},
			{lockError(z, z.Client.RLock("orders", holdfast.WithRenewedLease(time.Microsecond))), "at least 100ms"},
			{lockError(z, z.Client.RLock("orders", holdfast.WithRenewedLease(99*time.Millisecond))), "at least 100ms"},
			{lockError(z, z.Client.RLock("orders", holdfast.WithRenewedLease(-time.Second))), "at least 100ms"},
			{lockError(z, z.Client.FencedLock("orders", holdfast.WithTokenRetention(time.Microsecond))), "token retention"},
			{lockError(z, z.Lock, holdfast.WithMinHold(-1)), "min hold"},
			{lockError(z, z.Lock, holdfast.WithMinHold(100000*time.Hour)), "min hold"},
		} {
			z.WantError(c.word, c.err, holdfast.ErrInvalidDuration)
			z.WantRefusal(c.word, c.err, c.word)
		}
		z.WantRefusal("Lock", lockError(z, z.Client.RLock("orders", holdfast.WithTokenRetention(time.Hour))), "a plain lock does not support WithTokenRetention")
	})
}

// lockError returns the error of a Lock call that is expected to fail.
func lockError(z *fixture.Env, l holdfast.Lock, opts ...holdfast.AcquireOption) error {
	_, err := l.Lock(z.Ctx(), opts...)
	return err
}
