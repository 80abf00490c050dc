package locktest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// exclusion checks mutual exclusion, reentry, and how long a hold lasts.
var exclusion = []scenario{
	{"a held lock excludes other owners", func(f *fixture) {
		name := f.name()
		mine, theirs := f.lock(name), f.lock(name)
		h := f.mustLock(mine)
		f.wantBusy(theirs)
		if f.kind.NewConflicting == nil {
			f.wantBusy(mine) // each call is a new owner, even in the same client
		}
		f.mustUnlock(h)
		f.wantFree(theirs)
	}},
	{"concurrent workers never overlap and all finish", func(f *fixture) {
		f.needsExclusiveKind()
		f.needsPubSub()
		name := f.name()
		var inside, overlaps, turns atomic.Int32
		counter := 0 // not atomic, so that the race detector checks the exclusion
		var wg sync.WaitGroup
		defer wg.Wait()
		// No deadline, because one call may have to wait for all the other turns.
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for range 4 {
			l := f.lock(name)
			for range 4 {
				wg.Go(func() {
					for range 5 {
						h, err := l.Lock(ctx)
						if err != nil {
							f.Errorf("Lock: %v", err)
							return
						}
						if inside.Add(1) > 1 {
							overlaps.Add(1)
						}
						counter++
						turns.Add(1)
						inside.Add(-1)
						if err := h.Unlock(f.ctx()); err != nil {
							f.Errorf("Unlock: %v", err)
						}
					}
				})
			}
		}
		redistest.AwaitCount(f, "turns", 80, func() int { return int(turns.Load()) })
		wg.Wait()
		if overlaps.Load() != 0 || counter != int(turns.Load()) || turns.Load() != 80 {
			f.Errorf("got %d overlaps, counter %d, turns %d, want 0, 80, 80", overlaps.Load(), counter, turns.Load())
		}
	}},
	{"exactly one of ten concurrent single attempts succeeds", func(f *fixture) {
		f.needsExclusiveKind()
		name := f.name()
		var got atomic.Int32
		var wg sync.WaitGroup
		start := make(chan struct{})
		for range 10 {
			l := f.lock(name)
			wg.Go(func() {
				<-start
				switch _, err := l.TryLock(f.ctx(), 0, 10*time.Second); {
				case err == nil:
					got.Add(1)
				case !errors.Is(err, holdfast.ErrNotAcquired):
					f.Errorf("TryLock: %v", err)
				}
			})
		}
		close(start)
		wg.Wait()
		if got.Load() != 1 && !(f.kind.isQuorum() && got.Load() == 0) {
			f.Errorf("got %d acquisitions, want 1", got.Load())
		}
	}},
	{"a reentered lock is free after the last Unlock, in any order", func(f *fixture) {
		name := f.name()
		l, other := f.lock(name), f.lock(name)
		outer := f.mustLock(l)
		ctx := outer.Context(f.ctx())
		inner := f.mustLockWith(ctx, l)
		third := f.mustLockWith(inner.Context(f.ctx()), l)
		if outer.Count() != 1 || inner.Count() != 2 || third.Count() != 3 {
			f.Errorf("got counts %d %d %d, want 1 2 3", outer.Count(), inner.Count(), third.Count())
		}
		if inner.Owner() != outer.Owner() || third.Owner() != outer.Owner() {
			f.Errorf("got owners %s %s %s, want one", outer.Owner(), inner.Owner(), third.Owner())
		}
		if n, err := l.HoldCount(ctx); n != 3 || err != nil {
			f.Errorf("HoldCount: got %d %v, want 3", n, err)
		}
		f.mustUnlock(outer)
		f.wantBusy(other)
		f.mustUnlock(third)
		f.wantBusy(other)
		f.wantErr("the remaining hold", inner.Err(), nil)
		f.mustUnlock(inner)
		f.wantFree(other)
	}},
	{"a hold's context reenters only the same lock of the same client", func(f *fixture) {
		name := f.name()
		c := f.clients()
		l, another, foreign := f.lockOf(c, name), f.lockOf(c, f.name()), f.lock(name)
		h := f.mustLock(l)
		ctx := h.Context(f.ctx())
		x, err := another.TryLock(ctx, 0, 0)
		f.wantErr("another lock of this client", err, nil)
		if x != nil && (x.Count() != 1 || x.Owner() == h.Owner()) {
			f.Errorf("another lock: got count %d, owner %s, want 1 and an owner of its own", x.Count(), x.Owner())
		}
		_, err = foreign.TryLock(ctx, 0, 0)
		f.wantErr("this lock of another client", err, holdfast.ErrNotAcquired)
		f.mustUnlock(h)
	}},
	{"a goroutine with WithoutHolds waits for its turn and outlives Do", func(f *fixture) {
		name, clients := f.name(), f.clients()
		l, conflicting := f.lockOf(clients, name), f.lockOf(clients, name)
		var turn holdfast.Hold
		done := make(chan struct{})
		f.wantErr("Do", l.Do(f.ctx(), func(held context.Context) error {
			detached := holdfast.WithoutHolds(held)
			if n, err := l.HoldCount(detached); n != 0 || err != nil {
				f.Errorf("HoldCount: got %d %v, want 0", n, err)
			}
			if token, ok := holdfast.FencingToken(detached); ok {
				f.Errorf("got the fencing token %d, want none", token)
			}
			_, err := conflicting.TryLock(detached, 0, 0)
			f.wantErr("TryLock during Do", err, holdfast.ErrNotAcquired)
			go func() {
				defer close(done)
				var err error
				turn, err = conflicting.Lock(detached, holdfast.WithWait(time.Minute))
				f.wantErr("Lock in the goroutine", err, nil)
			}()
			return nil
		}), nil)
		if <-done; turn != nil {
			f.mustUnlock(turn)
		}
	}},
	{"the context of an unlocked hold acquires as a new owner", func(f *fixture) {
		l := f.lock(f.name())
		h := f.mustLock(l)
		ctx := context.WithoutCancel(h.Context(f.ctx()))
		if held, err := l.IsHeld(ctx); !held || err != nil {
			f.Errorf("IsHeld: got %v %v, want true", held, err)
		}
		f.mustUnlock(h)
		if n, err := l.HoldCount(ctx); n != 0 || err != nil {
			f.Errorf("HoldCount once unlocked: got %d %v, want 0", n, err)
		}
		again, err := l.TryLock(ctx, 0, 0)
		f.wantErr("TryLock with that context", err, nil)
		if again != nil && (again.Count() != 1 || again.Owner() == h.Owner()) {
			f.Errorf("got count %d and owner %s, want 1 and a new owner", again.Count(), again.Owner())
		}
	}},
	{"a second Unlock does not release the next owner's hold", func(f *fixture) {
		name := f.name()
		mine, theirs := f.lock(name), f.lock(name)
		h := f.mustLock(mine)
		f.mustUnlock(h)
		other := f.mustLock(theirs)
		f.wantErr("second Unlock", h.Unlock(f.ctx()), nil)
		f.wantBusy(mine)
		f.mustUnlock(other)
	}},
	{"an expired fixed lease ends the hold and admits a waiter", func(f *fixture) {
		name := f.name()
		mine, theirs := f.lock(name), f.lock(name)
		short := f.lease()
		start := time.Now()
		// The wait allows a quorum lock another round, since each lasts only a twentieth
		// of the lease.
		h, err := mine.TryLock(f.ctx(), 3*time.Second, short)
		if err != nil {
			f.Fatalf("TryLock: %v", err)
		}
		next := f.lockAsync(f.ctx(), theirs)
		f.await(5*time.Second, "the hold ends", h.Done())
		if d := time.Since(start); d > redistest.Limit(short) {
			f.Errorf("got the loss after %v, want at most %v", d, short)
		}
		f.wantErr("Err", h.Err(), holdfast.ErrLost)
		f.await(5*time.Second, "the waiter acquires", next.done)
		f.wantErr("the next Lock", next.err, nil)
		// A hold is released when its trust window ends, which is a margin before the lease.
		if d := next.at.Sub(start); d < short-max(20*time.Millisecond, short/50) {
			f.Errorf("the waiter got the lock after %v, want it to wait for the lease of %v", d, short)
		}
		f.wantErr("Unlock of an expired hold", h.Unlock(f.ctx()), holdfast.ErrLost)
		f.wantErr("the next hold", next.hold.Err(), nil)
		f.wantBusy(mine)
		f.mustUnlock(next.hold)
	}},
	{"the watchdog keeps a hold for several leases", func(f *fixture) {
		name := f.name()
		mine, theirs := f.lock(name, f.withShortLease()), f.lock(name, f.withShortLease())
		h := f.mustLock(mine)
		_, err := theirs.TryLock(f.ctx(), 2*f.lease(), 0)
		f.wantErr("TryLock for two leases", err, holdfast.ErrNotAcquired)
		f.wantErr("the hold", h.Err(), nil)
		f.mustUnlock(h)
	}},
	{"WithMaxHold ends the renewal", func(f *fixture) {
		name := f.name()
		h := f.mustLock(f.lock(name, f.withShortLease()), holdfast.WithMaxHold(f.lease()/2))
		f.await(5*f.lease(), "the hold ends", h.Done())
		f.wantErr("Err", h.Err(), holdfast.ErrLost)
		next := f.lockAsync(f.ctx(), f.lock(name))
		f.await(5*time.Second, "the waiter acquires", next.done)
		f.wantErr("the next Lock", next.err, nil)
	}},
}
