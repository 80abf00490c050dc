package tests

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
)

// Work that fans out under a lock gets the hold's context, and nobody gets in twice.
func TestWithoutReentry(t *testing.T) {
	onEachSingle(t, func(z *hazard, kind single) {
		plain, once := kind.lock(z.client, "orders"), kind.lock(z.client, "orders", holdfast.WithoutReentry())
		for _, c := range []struct {
			name         string
			outer, inner holdfast.Lock
		}{
			{"the lock of both", once, once},
			{"the lock of the hold", once, plain},
			{"the lock of the call", plain, once},
			{"another handle", once, kind.lock(z.client, "orders", holdfast.WithoutReentry())},
			{"a multi lock", once, z.client.MultiLock(z.client.RLock("stock"), plain)},
			{"the hold of a multi lock", z.client.MultiLock(z.client.RLock("stock"), once), plain},
		} {
			h := z.mustLock(c.outer)
			ctx := h.Context(z.ctx())
			var all sync.WaitGroup
			for range 20 {
				all.Go(func() {
					_, err := c.inner.Lock(ctx)
					z.want(c.name+": Lock", err, holdfast.ErrDeadlock)
					if errors.Is(err, holdfast.ErrNotAcquired) {
						z.Errorf("%s: got ErrNotAcquired too", c.name)
					}
				})
			}
			all.Wait()
			_, err := c.inner.TryLock(ctx, 0, 0)
			z.want(c.name+": TryLock", err, holdfast.ErrDeadlock)
			z.want(c.name+": Do", c.inner.Do(ctx, func(context.Context) error { z.Error("it is inside"); return nil }), holdfast.ErrDeadlock)
			if held, err := once.IsHeld(ctx); !held || err != nil {
				z.Errorf("%s: IsHeld: got %v %v, want true", c.name, held, err)
			}
			z.mustUnlock(h)
			next, err := c.inner.Lock(context.WithoutCancel(ctx)) // that hold is over
			z.want(c.name+": Lock after Unlock", err, nil)
			z.mustUnlock(next)
		}
	})
}

func TestWithoutReentryOfAQuorumLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		var members []holdfast.Lock
		for range 3 {
			c := z.newClient(redistest.Start(t).Client(t))
			members = append(members, c.RLock("orders", holdfast.WithoutReentry()))
		}
		red := z.client.RedLock(members...)
		h := z.mustLock(red)
		_, err := red.Lock(h.Context(z.ctx()))
		z.want("re-entry", err, holdfast.ErrDeadlock)
		z.mustUnlock(h)
	})
}

func (z *hazard) ttl() time.Duration {
	z.Helper()
	ms, err := z.server.Do(z.ctx(), "PTTL", "orders").Int64()
	if err != nil {
		z.Fatal(err)
	}
	return time.Duration(ms) * time.Millisecond
}

func TestWithRenewedLease(t *testing.T) {
	onEachSingle(t, func(z *hazard, kind single) {
		short := kind.lock(z.client, "orders", holdfast.WithRenewedLease(shortLease))
		h := z.mustLock(short)
		for range 4 {
			if ttl := z.ttl(); ttl <= 0 || ttl > shortLease {
				z.Errorf("TTL: got %v, want at most %v", ttl, shortLease)
			}
			_, err := z.other.TryLock(z.ctx(), shortLease/2, 0)
			z.want("an attempt while it is held", err, holdfast.ErrNotAcquired)
		}
		z.want("the hold", h.Err(), nil)

		// Of an owner with several the longest counts, and the shortest sets the pace.
		long, err := z.lock.Lock(h.Context(z.ctx()))
		z.want("re-entry", err, nil)
		if ttl := z.ttl(); ttl < 20*time.Second {
			z.Errorf("TTL: got %v, want that of the client", ttl)
		}
		z.redis("PEXPIRE", "orders", shortLease.Milliseconds())
		redistest.Eventually(z, shortLease, "it is renewed at the pace of the short lease, for the long one", func() bool { return z.ttl() > 20*time.Second })
		z.mustUnlock(h)
		z.mustUnlock(long)
		z.freeWithin(slack)
	})
}

// A hold is handed over only to who wants the same lease of it.
func TestARenewedLeaseIsNotHandedOver(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.lock)
		w := z.waits(z.client.RLock("orders", holdfast.WithRenewedLease(shortLease)))
		z.mustUnlock(h)
		z.waitFor(patience, "the waiter has the lock", w.done)
		z.want("the waiter", w.err, nil)
		if ttl := z.ttl(); ttl > shortLease || w.hold.Owner() == h.Owner() {
			z.Errorf("got a TTL of %v and owner %s, want at most %v and a new one", ttl, w.hold.Owner(), shortLease)
		}
		z.mustUnlock(w.hold)
	})
}

func TestNonsenseInTheNewOptions(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		for _, c := range []struct {
			err  error
			word string
		}{
			{lockError(z, z.client.RLock("orders", holdfast.WithRenewedLease(0))), "renewed lease must be at least 100ms, got 0s"},
			{lockError(z, z.client.RLock("orders", holdfast.WithRenewedLease(time.Microsecond))), "at least 100ms"},
			{lockError(z, z.client.RLock("orders", holdfast.WithRenewedLease(99*time.Millisecond))), "at least 100ms"},
			{lockError(z, z.client.RLock("orders", holdfast.WithRenewedLease(-time.Second))), "at least 100ms"},
			{lockError(z, z.client.FencedLock("orders", holdfast.WithTokenRetention(time.Microsecond))), "token retention"},
			{lockError(z, z.lock, holdfast.WithMinHold(-1)), "min hold"},
			{lockError(z, z.lock, holdfast.WithMinHold(100000*time.Hour)), "min hold"},
		} {
			z.want(c.word, c.err, holdfast.ErrInvalidDuration)
			z.wantSaid(c.word, c.err, c.word)
		}
		z.wantSaid("Lock", lockError(z, z.client.RLock("orders", holdfast.WithTokenRetention(time.Hour))), "a plain lock does not support WithTokenRetention")
	})
}

func lockError(z *hazard, l holdfast.Lock, opts ...holdfast.AcquireOption) error {
	_, err := l.Lock(z.ctx(), opts...)
	return err
}

// Redis has answered for how long the other owner's lease lasts: the error says it.
func TestNotAcquiredTellsTheRestOfTheLease(t *testing.T) {
	onEachSingle(t, func(z *hazard, kind single) {
		holder := z.direct()
		for name, attempt := range map[string]func(l holdfast.Lock) error{ // each has a name, and so a queue, of its own
			"until ctx ends": func(l holdfast.Lock) error {
				ctx, cancel := contextFor(z, slack)
				defer cancel()
				_, err := l.Lock(ctx)
				return err
			},
			"at once":   func(l holdfast.Lock) error { return lockError(z, l, holdfast.WithWait(0)) },
			"some time": func(l holdfast.Lock) error { return lockError(z, l, holdfast.WithWait(slack)) },
			"with another one": func(l holdfast.Lock) error {
				return lockError(z, z.client.MultiLock(z.client.RLock("stock"), l), holdfast.WithWait(0))
			},
		} {
			h := z.mustLock(kind.lock(holder, name), holdfast.WithLease(20*time.Second))
			err := attempt(kind.lock(z.client, name))
			z.want(name, err, holdfast.ErrNotAcquired)
			if !regexp.MustCompile(`the holder may renew its lease \((19\.\d|18\.\d|20)s left\); 'holdfast show' names the holder$`).MatchString(err.Error()) {
				z.Errorf("%s: got %q, want the rest of the lease", name, err)
			}
			z.mustUnlock(h)
		}
	})
}

// A key without a TTL has no lease: nothing is made up.
func TestNotAcquiredOfALockWithoutALease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		z.redis("HSET", "orders", "somebody:1", 1)
		for _, wait := range []time.Duration{0, slack} {
			_, err := z.lock.TryLock(z.ctx(), wait, 0)
			z.want("TryLock", err, holdfast.ErrNotAcquired)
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
		z := newHazard(t)
		for _, l := range []*holdfast.FencedLock{nil, new(holdfast.FencedLock)} {
			_, err := l.LastToken(z.ctx())
			for _, err := range []error{err, lockError(z, l)} {
				if err == nil || !strings.Contains(err.Error(), "the client is nil") {
					z.Errorf("got %v, want that the client is nil", err)
				}
			}
			if _, ok := l.Token(z.ctx()); ok {
				z.Error("it has a token")
			}
		}
		for _, n := range []*holdfast.NamedLocks{nil, new(holdfast.NamedLocks)} {
			z.wantSaid("Lock", n.Lock(z.ctx(), "orders"), "nil")
			z.want("Unlock", n.Unlock(z.ctx(), "orders"), holdfast.ErrNotHeld)
		}
	})
}
