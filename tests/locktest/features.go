package locktest

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// features checks the options and functions that change how a lock is held or passed on.
var features = []scenario{
	{"WithMinHold keeps the lock after Unlock until its time has passed", func(f *fixture) {
		minHold := redistest.Lease(time.Second)
		name := f.name()
		mine, theirs := f.lock(name), f.lock(name)
		start := time.Now()
		h, err := mine.Lock(f.ctx(), holdfast.WithMinHold(minHold))
		if f.kind.HasQuorum || f.kind.NoMinHoldOrGiveAway {
			f.wantErr("Lock of a kind that does not support it", anyError(err), errAny)
			f.wantFree(theirs)
			return
		}
		f.wantErr("Lock", err, nil)
		f.mustUnlock(h)
		f.wantErr("Err", h.Err(), holdfast.ErrUnlocked)
		f.wantBusy(mine)
		next := f.mustLock(theirs)
		if early := minHold - time.Since(start); early > 0 {
			f.Errorf("another client got the lock %v early, want it to wait for the minimum hold time", early)
		}
		f.mustUnlock(next)
	}},
	{"WithoutReentry makes a reentry return ErrDeadlock", func(f *fixture) {
		name := f.name()
		l := f.lockOf(f.clients(), name, holdfast.WithoutReentry())
		h := f.mustLock(l)
		ctx := h.Context(f.ctx())
		_, err := l.Lock(ctx)
		f.wantErr("Lock", err, holdfast.ErrDeadlock)
		_, err = l.TryLock(ctx, 0, 0)
		f.wantErr("TryLock", err, holdfast.ErrDeadlock)
		f.wantErr("Do", l.Do(ctx, func(context.Context) error { return nil }), holdfast.ErrDeadlock)
		f.wantErr("the hold", h.Err(), nil)
		f.mustUnlock(h)
		f.wantFree(f.lock(name))
	}},
	{"WithRenewedLease overrides the client's lease and is renewed", func(f *fixture) {
		name := f.name()
		theirs := f.lock(name)
		l := f.lockOf(f.clients(holdfast.WithWatchdogTimeout(time.Minute)), name, holdfast.WithRenewedLease(f.lease()))
		h := f.mustLock(l)
		if ttl, err := l.RemainingTTL(f.ctx()); ttl > f.lease() || err != nil {
			f.Errorf("RemainingTTL: got %v %v, want at most %v", ttl, err, f.lease())
		}
		_, err := theirs.TryLock(f.ctx(), 2*f.lease(), 0)
		f.wantErr("TryLock while it is held", err, holdfast.ErrNotAcquired)
		f.wantErr("the hold", h.Err(), nil)
		f.mustUnlock(h)
		f.wantFree(theirs)
	}},
	{"a lock passed to GiveAway can be taken up only once", func(f *fixture) {
		names := f.kind.names(f.name())
		// Without the ledger, because GiveAway does not accept its wrapped holds.
		mine, theirs := f.kind.New(f.clients(), names), f.kind.New(f.clients(), names)
		h := f.mustLock(mine)
		text, err := holdfast.GiveAway(f.ctx(), h, time.Minute)
		if f.kind.Group != "" || f.kind.NoMinHoldOrGiveAway {
			f.wantErr("GiveAway of a kind that does not support it", anyError(err), errAny)
			f.wantErr("the hold", h.Err(), nil)
			f.mustUnlock(h)
			return
		}
		f.wantErr("GiveAway", err, nil)
		f.wantErr("the hold", h.Err(), holdfast.ErrUnlocked)
		f.wantBusy(theirs)
		taken, err := holdfast.TakeUp(f.ctx(), theirs, text)
		f.wantErr("TakeUp", err, nil)
		_, err = holdfast.TakeUp(f.ctx(), mine, text)
		f.wantErr("a second TakeUp", err, holdfast.ErrLost)
		if err == nil || taken == nil {
			return
		}
		f.wantBusy(mine)
		f.mustUnlock(taken)
		f.wantFree(mine)
	}},
	{"ForceUnlockOwner releases only the owner that OwnerOf returned", func(f *fixture) {
		names := f.kind.names(f.name())
		l := f.kind.New(f.clients(), names)
		h := f.mustLock(l)
		owner, err := holdfast.OwnerOf(f.ctx(), l)
		if f.kind.Group != "" {
			f.wantErr("OwnerOf a lock with members", anyError(err), errAny)
			f.mustUnlock(h)
			return
		}
		if owner != h.Owner() || err != nil {
			f.Errorf("OwnerOf: got %q %v, want %q", owner, err, h.Owner())
		}
		f.mustUnlock(h)
		next := f.mustLock(f.kind.New(f.clients(), names))
		for _, c := range []struct {
			owner string
			freed bool
		}{{owner, false}, {next.Owner(), true}} {
			if freed, err := holdfast.ForceUnlockOwner(f.ctx(), l, c.owner); freed != c.freed || err != nil {
				f.Errorf("ForceUnlockOwner: got %v %v, want %v", freed, err, c.freed)
			}
		}
		f.wantFree(l)
		f.wantErr("Unlock", next.Unlock(f.ctx()), holdfast.ErrLost)
	}},
	{"Lead runs one leader at a time and replaces one that fails", func(f *fixture) {
		f.needsExclusiveKind()
		f.needsPubSub()
		name := f.name()
		names := f.kind.names(name)
		ctx, cancel := context.WithCancel(f.ctx())
		defer cancel()
		var leading, terms atomic.Int32
		ended := make(chan error)
		for range 3 {
			l := f.kind.New(f.clients(), names)
			go func() { // ends with ctx
				ended <- holdfast.Lead(ctx, l, func(ctx context.Context, h holdfast.Hold) error {
					if n := leading.Add(1); n != 1 {
						f.Errorf("got %d leaders, want 1", n)
					}
					defer leading.Add(-1)
					if terms.Add(1) == 3 {
						cancel()
						<-ctx.Done()
						f.wantErr("the hold at the end", h.Err(), nil)
					}
					return errors.New("a term with an error")
				})
			}()
		}
		for range 3 {
			f.wantErr("Lead", <-ended, nil)
		}
		if terms.Load() < 3 {
			f.Errorf("got %d terms, want at least 3", terms.Load())
		}
		f.wantFree(f.lock(name))
	}},
}
