package configuration

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Work that fans out under a lock gets the hold's context, and nobody gets in twice.
func TestWithoutReentry(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		plain, once := kind.Lock(z.Client, "orders"), kind.Lock(z.Client, "orders", holdfast.WithoutReentry())
		for _, c := range []struct {
			name         string
			outer, inner holdfast.Lock
		}{
			{"the lock of both", once, once},
			{"the lock of the hold", once, plain},
			{"the lock of the call", plain, once},
			{"another handle", once, kind.Lock(z.Client, "orders", holdfast.WithoutReentry())},
			{"a multi lock", once, z.Client.MultiLock(z.Client.RLock("stock"), plain)},
			{"the hold of a multi lock", z.Client.MultiLock(z.Client.RLock("stock"), once), plain},
		} {
			h := z.MustLock(c.outer)
			ctx := h.Context(z.Ctx())
			var all sync.WaitGroup
			for range 20 {
				all.Go(func() {
					_, err := c.inner.Lock(ctx)
					z.WantError(c.name+": Lock", err, holdfast.ErrDeadlock)
					if errors.Is(err, holdfast.ErrNotAcquired) {
						z.Errorf("%s: got ErrNotAcquired too", c.name)
					}
				})
			}
			all.Wait()
			_, err := c.inner.TryLock(ctx, 0, 0)
			z.WantError(c.name+": TryLock", err, holdfast.ErrDeadlock)
			z.WantError(c.name+": Do", c.inner.Do(ctx, func(context.Context) error { z.Error("it is inside"); return nil }), holdfast.ErrDeadlock)
			if held, err := once.IsHeld(ctx); !held || err != nil {
				z.Errorf("%s: IsHeld: got %v %v, want true", c.name, held, err)
			}
			z.MustUnlock(h)
			next, err := c.inner.Lock(context.WithoutCancel(ctx)) // that hold is over
			z.WantError(c.name+": Lock after Unlock", err, nil)
			z.MustUnlock(next)
		}
	})
}

func TestWithoutReentryOfAQuorumLock(t *testing.T) {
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

func TestWithRenewedLease(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		short := kind.Lock(z.Client, "orders", holdfast.WithRenewedLease(fixture.ShortLease))
		h := z.MustLock(short)
		for range 4 {
			if ttl := z.TTL(); ttl <= 0 || ttl > fixture.ShortLease {
				z.Errorf("TTL: got %v, want at most %v", ttl, fixture.ShortLease)
			}
			_, err := z.Other.TryLock(z.Ctx(), fixture.ShortLease/2, 0)
			z.WantError("an attempt while it is held", err, holdfast.ErrNotAcquired)
		}
		z.WantError("the hold", h.Err(), nil)

		// Of an owner with several the longest counts, and the shortest sets the pace.
		long, err := z.Lock.Lock(h.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		if ttl := z.TTL(); ttl < 20*time.Second {
			z.Errorf("TTL: got %v, want that of the client", ttl)
		}
		z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds())
		redistest.Eventually(z, fixture.ShortLease, "it is renewed at the pace of the short lease, for the long one", func() bool { return z.TTL() > 20*time.Second })
		z.MustUnlock(h)
		z.MustUnlock(long)
		z.AwaitFree(fixture.Slack)
	})
}

// A hold is handed over only to who wants the same lease of it.
func TestARenewedLeaseIsNotHandedOver(t *testing.T) {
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

func TestNonsenseInTheNewOptions(t *testing.T) {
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

func lockError(z *fixture.Env, l holdfast.Lock, opts ...holdfast.AcquireOption) error {
	_, err := l.Lock(z.Ctx(), opts...)
	return err
}

// Redis has answered for how long the other owner's lease lasts: the error says it.
func TestNotAcquiredTellsTheRestOfTheLease(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		holder := z.DirectClient()
		for name, attempt := range map[string]func(l holdfast.Lock) error{ // each has a name, and so a queue, of its own
			"until ctx ends": func(l holdfast.Lock) error {
				ctx, cancel := context.WithTimeout(z.Ctx(), fixture.Slack)
				defer cancel()
				_, err := l.Lock(ctx)
				return err
			},
			"at once":   func(l holdfast.Lock) error { return lockError(z, l, holdfast.WithWait(0)) },
			"some time": func(l holdfast.Lock) error { return lockError(z, l, holdfast.WithWait(fixture.Slack)) },
			"with another one": func(l holdfast.Lock) error {
				return lockError(z, z.Client.MultiLock(z.Client.RLock("stock"), l), holdfast.WithWait(0))
			},
		} {
			h := z.MustLock(kind.Lock(holder, name), holdfast.WithLease(20*time.Second))
			err := attempt(kind.Lock(z.Client, name))
			z.WantError(name, err, holdfast.ErrNotAcquired)
			if !regexp.MustCompile(`the holder may renew its lease \((19\.\d|18\.\d|20)s left\); 'holdfast show' names the holder$`).MatchString(err.Error()) {
				z.Errorf("%s: got %q, want the rest of the lease", name, err)
			}
			z.MustUnlock(h)
		}
	})
}

// A key without a TTL has no lease: nothing is made up.
func TestNotAcquiredOfALockWithoutALease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("HSET", "orders", "somebody:1", 1)
		for _, wait := range []time.Duration{0, fixture.Slack} {
			_, err := z.Lock.TryLock(z.Ctx(), wait, 0)
			z.WantError("TryLock", err, holdfast.ErrNotAcquired)
			if strings.Contains(err.Error(), "lease") {
				z.Errorf("wait %v: got %q, want no word of a lease", wait, err)
			}
		}
	})
}

// What nobody has made says so, and panics nowhere.
func TestLocksThatNobodyHasMade(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for _, l := range []*holdfast.FencedLock{nil, new(holdfast.FencedLock)} {
			_, err := l.LastToken(z.Ctx())
			for _, err := range []error{err, lockError(z, l)} {
				if err == nil || !strings.Contains(err.Error(), "the client is nil") {
					z.Errorf("got %v, want that the client is nil", err)
				}
			}
			if _, ok := l.Token(z.Ctx()); ok {
				z.Error("it has a token")
			}
		}
		for _, n := range []*holdfast.NamedLocks{nil, new(holdfast.NamedLocks)} {
			z.WantRefusal("Lock", n.Lock(z.Ctx(), "orders"), "nil")
			z.WantError("Unlock", n.Unlock(z.Ctx(), "orders"), holdfast.ErrNotHeld)
		}
	})
}
