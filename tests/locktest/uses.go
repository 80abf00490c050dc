package locktest

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// uses: locks that are held for another time than their caller works, or that are passed on.
var uses = []promise{
	{"a minimum hold outlives Unlock, and is over with its time", func(b *bed) {
		least := redistest.Lease(time.Second)
		name := b.name()
		mine, theirs := b.lock(name), b.lock(name)
		start := time.Now()
		h, err := mine.Lock(b.ctx(), holdfast.WithMinHold(least))
		if b.kind.Elects || b.kind.Stays {
			b.want("Lock of a kind that cannot honour it", nonNil(err), errAny)
			b.free(theirs)
			return
		}
		b.want("Lock", err, nil)
		b.mustUnlock(h)
		b.want("Err", h.Err(), holdfast.ErrUnlocked)
		b.busy(mine)
		next := b.mustLock(theirs)
		if early := least - time.Since(start); early > 0 {
			b.Errorf("another client had the lock %v too early", early)
		}
		b.mustUnlock(next)
	}},
	{"a lock that does not re-enter says so at once", func(b *bed) {
		name := b.name()
		l := b.of(b.clients(), name, holdfast.WithoutReentry())
		h := b.mustLock(l)
		ctx := h.Context(b.ctx())
		_, err := l.Lock(ctx)
		b.want("Lock", err, holdfast.ErrDeadlock)
		_, err = l.TryLock(ctx, 0, 0)
		b.want("TryLock", err, holdfast.ErrDeadlock)
		b.want("Do", l.Do(ctx, func(context.Context) error { return nil }), holdfast.ErrDeadlock)
		b.want("the hold", h.Err(), nil)
		b.mustUnlock(h)
		b.free(b.lock(name))
	}},
	{"a lock with a renewed lease of its own is kept by that", func(b *bed) {
		name := b.name()
		theirs := b.lock(name)
		l := b.of(b.clients(holdfast.WithWatchdogTimeout(time.Minute)), name, holdfast.WithRenewedLease(b.lease()))
		h := b.mustLock(l)
		if ttl, err := l.RemainingTTL(b.ctx()); ttl > b.lease() || err != nil {
			b.Errorf("RemainingTTL: got %v %v, want at most %v", ttl, err, b.lease())
		}
		_, err := theirs.TryLock(b.ctx(), 2*b.lease(), 0)
		b.want("TryLock while it is held", err, holdfast.ErrNotAcquired)
		b.want("the hold", h.Err(), nil)
		b.mustUnlock(h)
		b.free(theirs)
	}},
	{"a lock is given away, and taken up once", func(b *bed) {
		names := b.kind.names(b.name())
		mine, theirs := b.kind.New(b.clients(), names), b.kind.New(b.clients(), names) // the ledger's holds are not the library's
		h := b.mustLock(mine)
		text, err := holdfast.GiveAway(b.ctx(), h, time.Minute)
		if b.kind.Group != "" || b.kind.Stays {
			b.want("GiveAway of a kind that is not given away", nonNil(err), errAny)
			b.want("the hold", h.Err(), nil)
			b.mustUnlock(h)
			return
		}
		b.want("GiveAway", err, nil)
		b.want("the hold", h.Err(), holdfast.ErrUnlocked)
		b.busy(theirs)
		taken, err := holdfast.TakeUp(b.ctx(), theirs, text)
		b.want("TakeUp", err, nil)
		_, err = holdfast.TakeUp(b.ctx(), mine, text)
		b.want("a second TakeUp", err, holdfast.ErrLost)
		if err == nil || taken == nil {
			return
		}
		b.busy(mine)
		b.mustUnlock(taken)
		b.free(mine)
	}},
	{"OwnerOf tells who has the lock, and ForceUnlockOwner frees it from nobody else", func(b *bed) {
		names := b.kind.names(b.name())
		l := b.kind.New(b.clients(), names)
		h := b.mustLock(l)
		owner, err := holdfast.OwnerOf(b.ctx(), l)
		if b.kind.Group != "" {
			b.want("OwnerOf several", nonNil(err), errAny)
			b.mustUnlock(h)
			return
		}
		if owner != h.Owner() || err != nil {
			b.Errorf("OwnerOf: got %q %v, want %q", owner, err, h.Owner())
		}
		b.mustUnlock(h)
		next := b.mustLock(b.kind.New(b.clients(), names))
		for _, c := range []struct {
			owner string
			freed bool
		}{{owner, false}, {next.Owner(), true}} {
			if freed, err := holdfast.ForceUnlockOwner(b.ctx(), l, c.owner); freed != c.freed || err != nil {
				b.Errorf("ForceUnlockOwner: got %v %v, want %v", freed, err, c.freed)
			}
		}
		b.free(l)
		b.want("Unlock", next.Unlock(b.ctx()), holdfast.ErrLost)
	}},
	{"one of several leads, and is followed", func(b *bed) {
		b.alone()
		b.needsPubSub()
		name := b.name()
		names := b.kind.names(name)
		ctx, cancel := context.WithCancel(b.ctx())
		defer cancel()
		var leading, terms atomic.Int32
		ended := make(chan error)
		for range 3 {
			l := b.kind.New(b.clients(), names) // it logs where its client does
			go func() {                         // ends with ctx
				ended <- holdfast.Lead(ctx, l, func(ctx context.Context, h holdfast.Hold) error {
					if n := leading.Add(1); n != 1 {
						b.Errorf("%d lead", n)
					}
					defer leading.Add(-1)
					if terms.Add(1) == 3 {
						cancel()
						<-ctx.Done()
						b.want("the hold at the end", h.Err(), nil)
					}
					return errors.New("a term with an error")
				})
			}()
		}
		for range 3 {
			b.want("Lead", <-ended, nil)
		}
		if terms.Load() < 3 {
			b.Errorf("%d terms, want 3", terms.Load())
		}
		b.free(b.lock(name))
	}},
}
