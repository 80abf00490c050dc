package locktest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// holding checks what a hold reports, how it ends, and what Do returns.
var holding = []scenario{
	{"a hold reports its name, owner and count", func(f *fixture) {
		name := f.name()
		l := f.lock(name, holdfast.WithClientID("a-client"))
		h := f.mustLock(l)
		if title := f.kind.title(name); h.Name() != title || l.Name() != title || h.Count() != 1 || len(h.Owner()) < len("a-client:1") || h.Owner()[:9] != "a-client:" {
			f.Errorf("got name %q, count %d, owner %q, want %q, 1 and an owner of a-client", h.Name(), h.Count(), h.Owner(), title)
		}
		f.mustUnlock(h)
	}},
	{"Unlock ends the hold and its contexts with ErrUnlocked", func(f *fixture) {
		l := f.lock(f.name())
		h := f.mustLock(l)
		type key struct{}
		parent, cancel := context.WithCancel(context.WithValue(context.Background(), key{}, "value"))
		defer cancel()
		ctx, sibling := h.Context(parent), h.Context(parent)
		if ctx.Value(key{}) != "value" || ctx.Err() != nil || h.Err() != nil {
			f.Errorf("while held: got value %v, ctx %v, Err %v, want the value and no errors", ctx.Value(key{}), ctx.Err(), h.Err())
		}
		select {
		case <-h.Done():
			f.Error("Done is closed while the lock is held")
		default:
		}
		f.mustUnlock(h)
		f.await(time.Second, "the hold ends", h.Done())
		f.await(time.Second, "the context is done", ctx.Done())
		f.await(time.Second, "the second context is done", sibling.Done())
		f.wantErr("Err", h.Err(), holdfast.ErrUnlocked)
		f.wantErr("cause", context.Cause(ctx), holdfast.ErrUnlocked)
		after := h.Context(parent)
		f.await(time.Second, "a context created after Unlock is done", after.Done())
		f.wantErr("its cause", context.Cause(after), holdfast.ErrUnlocked)
		f.wantErr("parent", parent.Err(), nil)
	}},
	{"canceling the parent ends a hold's context but not the hold", func(f *fixture) {
		h := f.mustLock(f.lock(f.name()))
		parent, cancel := context.WithCancel(context.Background())
		ctx := h.Context(parent)
		cancel()
		f.await(time.Second, "the context is done", ctx.Done())
		f.wantErr("cause", context.Cause(ctx), context.Canceled)
		f.wantErr("the hold", h.Err(), nil)
		f.mustUnlock(h)
	}},
	{"canceling the context of Lock affects neither the hold nor Unlock", func(f *fixture) {
		name := f.name()
		mine, theirs := f.lock(name, f.withShortLease()), f.lock(name, f.withShortLease())
		ctx, cancel := context.WithCancel(context.Background())
		h, err := mine.Lock(ctx)
		f.wantErr("Lock", err, nil)
		cancel()
		_, err = theirs.TryLock(f.ctx(), 2*f.lease(), 0)
		f.wantErr("TryLock while it is held", err, holdfast.ErrNotAcquired)
		f.wantErr("the hold", h.Err(), nil)
		f.wantErr("Unlock with a canceled context", h.Unlock(ctx), nil)
		f.wantFree(theirs)
	}},
	{"ForceUnlock frees the lock and ends a renewed hold with ErrLost", func(f *fixture) {
		name := f.name()
		mine, theirs, same := f.lock(name, f.withShortLease()), f.lock(name), f.sameKindLock(name)
		if forced, err := same.ForceUnlock(f.ctx()); forced || err != nil {
			f.Errorf("ForceUnlock of a free lock: got %v %v, want false", forced, err)
		}
		h := f.mustLock(mine)
		ctx := h.Context(f.ctx())
		if forced, err := same.ForceUnlock(f.ctx()); !forced || err != nil {
			f.Errorf("ForceUnlock: got %v %v, want true", forced, err)
		}
		next := f.mustLock(theirs)
		f.await(5*time.Second, "the hold's context is done", ctx.Done())
		f.wantErr("its cause", context.Cause(ctx), holdfast.ErrLost)
		f.wantErr("Err", h.Err(), holdfast.ErrLost)
		f.wantErr("Unlock", h.Unlock(f.ctx()), holdfast.ErrLost)
		f.wantErr("Extend", h.Extend(f.ctx(), time.Second), holdfast.ErrLost)
		_, err := mine.Lock(ctx)
		f.wantErr("reentry", err, holdfast.ErrLost)
		_, err = mine.Lock(context.WithoutCancel(ctx))
		f.wantErr("reentry without its cancellation", err, holdfast.ErrLost)
		f.wantHoldCount("after the loss", mine, ctx, 0)
		f.wantErr("the next hold", next.Err(), nil)
		f.mustUnlock(next)
		f.mustUnlock(f.mustLockWith(holdfast.WithoutHolds(ctx), mine))
	}},
	{"IsHeld and HoldCount accept the context of a hold that has ended", func(f *fixture) {
		l := f.lock(f.name())
		outer := f.mustLock(l)
		held := outer.Context(f.ctx())
		inner := f.mustLockWith(held, l)
		reentered := inner.Context(held)
		f.mustUnlock(inner)
		f.wantHoldCount("after the inner Unlock", l, reentered, 1)
		f.mustUnlock(outer)
		f.wantHoldCount("after the last Unlock", l, held, 0)
	}},
	{"Unlock and Err return ErrLost after ForceUnlock", func(f *fixture) {
		name := f.name()
		l, other := f.lock(name), f.lock(name)
		h := f.mustLock(l, holdfast.WithLease(10*time.Second))
		if _, err := f.sameKindLock(name).ForceUnlock(f.ctx()); err != nil {
			f.Fatal(err)
		}
		theirs := f.mustLock(other)
		// Whether or not the loss was detected earlier.
		f.wantErr("Unlock", h.Unlock(f.ctx()), holdfast.ErrLost)
		f.wantErr("Err", h.Err(), holdfast.ErrLost)
		f.await(time.Second, "the hold ends", h.Done())
		f.wantErr("the other hold", theirs.Err(), nil)
		f.wantBusy(l)
	}},
	{"an inner Unlock that finds the lock gone ends every hold of the owner", func(f *fixture) {
		name := f.name()
		l, other := f.lock(name), f.sameKindLock(name)
		outer := f.mustLock(l, holdfast.WithLease(10*time.Second))
		inner, err := l.Lock(outer.Context(f.ctx()), holdfast.WithLease(10*time.Second))
		f.wantErr("reentry", err, nil)
		if _, err := other.ForceUnlock(f.ctx()); err != nil {
			f.Fatal(err)
		}
		f.wantErr("inner Unlock", inner.Unlock(f.ctx()), holdfast.ErrLost)
		f.wantErr("inner", inner.Err(), holdfast.ErrLost)
		f.wantErr("outer", outer.Err(), holdfast.ErrLost)
	}},
	{"a reentry detects a deleted key and returns ErrLost", func(f *fixture) {
		name := f.name()
		l := f.lock(name)
		h := f.mustLock(l, holdfast.WithLease(10*time.Second))
		f.inspect(name).loseLock()
		_, err := l.Lock(h.Context(f.ctx()))
		f.wantErr("reentry", err, holdfast.ErrLost)
		f.wantErr("the outer hold", h.Err(), holdfast.ErrLost)
		f.wantFree(f.lock(name))
	}},
	{"a renewed hold is lost if its key is deleted", func(f *fixture) {
		name := f.name()
		h := f.mustLock(f.lock(name, f.withShortLease()))
		f.inspect(name).loseLock()
		f.await(f.lease()/2, "the hold ends", h.Done()) // at the next renewal
		f.wantErr("Err", h.Err(), holdfast.ErrLost)
		f.inspect(name).wantNoKeys() // the renewal must not recreate the key
	}},
	{"Extend lengthens the lease and never shortens it", func(f *fixture) {
		name := f.name()
		l := f.lock(name)
		h := f.mustLock(l, holdfast.WithLease(10*time.Second))
		f.wantErr("Extend", h.Extend(f.ctx(), 30*time.Second), nil)
		f.wantErr("Extend by less", h.Extend(f.ctx(), time.Second), nil)
		if ttl, err := l.RemainingTTL(f.ctx()); err != nil || ttl < 25*time.Second || ttl > 30*time.Second {
			f.Errorf("RemainingTTL: got %v %v, want about 30s", ttl, err)
		}
		f.mustUnlock(h)
		f.wantErr("Extend of an ended hold", h.Extend(f.ctx(), time.Second), holdfast.ErrUnlocked)
	}},
	{"IsLocked, IsHeld, HoldCount and RemainingTTL report the lock's state", func(f *fixture) {
		name := f.name()
		l, other := f.lock(name), f.sameKindLock(name)
		if locked, err := l.IsLocked(f.ctx()); locked || err != nil {
			f.Errorf("IsLocked of a free lock: got %v %v, want false", locked, err)
		}
		_, err := l.RemainingTTL(f.ctx())
		f.wantErr("RemainingTTL of a free lock", err, holdfast.ErrNotHeld)
		h := f.mustLock(l, holdfast.WithLease(20*time.Second))
		if locked, err := other.IsLocked(f.ctx()); !locked || err != nil {
			f.Errorf("IsLocked: got %v %v, want true", locked, err)
		}
		if held, err := l.IsHeld(f.ctx()); held || err != nil {
			f.Errorf("IsHeld without the hold's context: got %v %v, want false", held, err)
		}
		if held, err := other.IsHeld(h.Context(f.ctx())); held || err != nil {
			f.Errorf("IsHeld of another client: got %v %v, want false", held, err)
		}
		if n, err := l.HoldCount(h.Context(f.ctx())); n != 1 || err != nil {
			f.Errorf("HoldCount: got %d %v, want 1", n, err)
		}
		if ttl, err := other.RemainingTTL(f.ctx()); err != nil || ttl < 15*time.Second || ttl > 20*time.Second {
			f.Errorf("RemainingTTL: got %v %v, want about 20s", ttl, err)
		}
		f.mustUnlock(h)
	}},
	{"Do releases the lock and returns both the error of fn and a loss", func(f *fixture) {
		name := f.name()
		l, other, same := f.lock(name, f.withShortLease()), f.lock(name), f.sameKindLock(name)
		ran := false
		f.wantErr("Do", l.Do(f.ctx(), func(ctx context.Context) error {
			held, err := l.IsHeld(ctx)
			ran = held && err == nil
			return l.Do(ctx, func(context.Context) error { return nil }) // reenters
		}), nil)
		if !ran {
			f.Error("fn did not run with the hold's context")
		}
		f.wantFree(other)
		boom := errors.New("boom")
		f.wantErr("Do of a failing fn", l.Do(f.ctx(), func(context.Context) error { return boom }), boom)
		f.wantFree(other)
		for _, fnErr := range []error{nil, boom} {
			err := l.Do(f.ctx(), func(ctx context.Context) error {
				f.awaitReplies()
				if _, err := same.ForceUnlock(f.ctx()); err != nil {
					return err
				}
				<-ctx.Done()
				return fnErr
			})
			f.wantErr(fmt.Sprintf("Do whose hold was lost, of an fn that returned %v", fnErr), err, holdfast.ErrLost)
			if fnErr != nil {
				f.wantErr("Do whose hold was lost, of a failing fn", err, fnErr)
			}
		}
		f.wantErr("Do without fn", anyError(l.Do(f.ctx(), nil)), errAny)
	}},
	{"Do releases when fn panics", func(f *fixture) {
		name := f.name()
		l := f.lock(name)
		func() {
			defer func() {
				if recover() == nil {
					f.Error("the panic was swallowed")
				}
			}()
			_ = l.Do(f.ctx(), func(context.Context) error { panic("boom") })
		}()
		f.wantFree(f.lock(name))
	}},
}

// wantHoldCount checks the results of HoldCount and IsHeld.
func (f *fixture) wantHoldCount(when string, l holdfast.Lock, ctx context.Context, want int) {
	f.Helper()
	if n, err := l.HoldCount(ctx); n != want || err != nil {
		f.Errorf("HoldCount %s: got %d %v, want %d", when, n, err, want)
	}
	if held, err := l.IsHeld(ctx); held != (want > 0) || err != nil {
		f.Errorf("IsHeld %s: got %v %v, want %v", when, held, err, want > 0)
	}
}
