package holding_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/locking"
)

// The hold ends with its trust window. In Redis the lock stays for what was asked, unless it is unlocked.
func TestRule6ALeaseOfItsOwnOutlivesTheWindow(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(b *bench) {
		h := b.hold(time.Minute)
		ctx := h.Context(context.Background())
		holding.Lapse(h, b.members...)
		<-ctx.Done()
		b.want("Err", h.Err(), locking.ErrLost)
		b.want("the cause", context.Cause(ctx), locking.ErrLost)
		_, err := b.ours.TryLock(context.WithoutCancel(ctx), 0, 0)
		b.want("re-entry", err, locking.ErrLost)
		_, err = b.theirs.TryLock(b.Context(), 0, 0)
		b.want("somebody else's TryLock", err, locking.ErrNotAcquired)
		if n := b.keys(); n != int64(len(b.servers)) {
			b.Errorf("%d of %d keys are locked, want all for the rest of the lease", n, len(b.servers))
		}
		b.want("Unlock", h.Unlock(b.Context()), locking.ErrLost)
		if n := b.keys(); n != 0 {
			b.Errorf("%d keys are locked after Unlock, want none", n)
		}
		b.want("a second Unlock", h.Unlock(b.Context()), nil)
		next, err := b.theirs.TryLock(b.Context(), 0, 0)
		if err != nil {
			b.Fatalf("somebody else's TryLock after Unlock: %v", err)
		}
		b.want("the next one's Unlock", next.Unlock(b.Context()), nil)
	})
}

// What keeps the key beyond its lease, an Extend without an answer say, is undone when that is over, and not before.
func TestRule6WhatOutlivesTheLeaseIsReleased(t *testing.T) {
	t.Parallel()
	const lease = 2 * time.Second
	onEachKind(t, func(b *bench) {
		start := time.Now()
		h := b.hold(lease)
		for _, rdb := range b.servers {
			if err := rdb.Expire(b.Context(), name, time.Hour).Err(); err != nil {
				b.Fatal(err)
			}
		}
		holding.Lapse(h, b.members...)
		<-h.Done()
		redistest.Eventually(b.T, 2*lease, "the keys are free", func() bool {
			free := b.keys() < int64(len(b.servers))
			if kept := time.Since(start); free && kept < lease {
				b.Fatalf("released after %v of a lease of %v", kept, lease)
			}
			return b.keys() == 0
		})
	})
}

// A client that closes has nothing to wait for, and leaves the lock to its lease.
func TestCloseDoesNotWaitForALeaseOfItsOwn(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(b *bench) {
		h := b.hold(time.Minute)
		holding.Lapse(h, b.members...)
		<-h.Done()
		b.closes()
		if n := b.keys(); n != int64(len(b.servers)) {
			b.Errorf("%d of %d keys are locked, want all for the rest of the lease", n, len(b.servers))
		}
		b.want("Unlock", h.Unlock(b.Context()), locking.ErrLost)
		if n := b.keys(); n != 0 {
			b.Errorf("%d keys are locked after Unlock, want none", n)
		}
	})
}

// Holds of the watchdog are released when their window ends, whoever else of the owner has a lease of its own.
func TestRule6OfOneOwnerWhatAskedForALeaseIsKept(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "the outer one", func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		outer := w.must(w.ours.TryLock(w.ctx(), 0, time.Minute))
		inner := w.must(w.ours.Lock(outer.Context(w.ctx())))
		holding.Lapse[*engine.Lock](outer)
		w.want("inner Unlock", inner.Unlock(w.ctx()), locking.ErrLost)
		if got := w.fields(); len(got) != 1 {
			t.Errorf("in Redis: got %v, want the outer one's lock", got)
		}
		w.want("outer Unlock", outer.Unlock(w.ctx()), locking.ErrLost)
		w.free(0)
	})
	redistest.RunVirtual(t, "the inner one", func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		outer := w.must(w.ours.Lock(w.ctx()))
		inner := w.must(w.ours.TryLock(outer.Context(w.ctx()), 0, time.Minute))
		holding.Lapse[*engine.Lock](outer)
		w.want("outer Unlock", outer.Unlock(w.ctx()), locking.ErrLost)
		if got := w.fields(); len(got) != 1 {
			t.Errorf("in Redis: got %v, want the inner one's lock", got)
		}
		w.want("inner Unlock", inner.Unlock(w.ctx()), locking.ErrLost)
		w.free(0)
	})
	redistest.RunVirtual(t, "none that is unlocked", func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		outer := w.must(w.ours.Lock(w.ctx()))
		inner := w.must(w.ours.TryLock(outer.Context(w.ctx()), 0, time.Minute))
		w.want("inner Unlock", inner.Unlock(w.ctx()), nil)
		holding.Lapse[*engine.Lock](outer)
		w.free(time.Second)
		w.want("outer Unlock", outer.Unlock(w.ctx()), locking.ErrLost)
	})
	redistest.RunVirtual(t, "what Extend has asked for", func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		h := w.must(w.ours.TryLock(w.ctx(), 0, time.Second))
		w.want("Extend", h.Extend(w.ctx(), time.Minute), nil)
		holding.Lapse[*engine.Lock](h)
		<-time.After(1500 * time.Millisecond) // the first lease is over
		if got := w.fields(); len(got) != 1 {
			t.Errorf("in Redis: got %v, want the lock for as long as Extend has confirmed", got)
		}
		w.want("Unlock", h.Unlock(w.ctx()), locking.ErrLost)
		w.free(0)
	})
}

// Somebody has the lock by the time when the lease is over: the release is ours alone.
func TestRule6TheReleaseAfterALeaseFreesNobodyElse(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = time.Second
		w := newWorld(t, 30*time.Second)
		h := w.must(w.ours.TryLock(w.ctx(), 0, lease))
		if _, err := w.theirs.ForceUnlock(w.ctx()); err != nil {
			t.Fatal(err)
		}
		next := w.must(w.theirs.Lock(w.ctx()))
		redistest.Eventually(t, 5*lease, "the release has come", func() bool { return w.naming(h.Owner())["rlock.release"] > 0 })
		w.want("the next one's hold", next.Err(), nil)
		if got := w.fields()[next.Owner()]; got != "1" {
			t.Errorf("in Redis: got %v, want %s", w.fields(), next.Owner())
		}
		redistest.Eventually(t, time.Second, "the undo ends", func() bool { return holding.Kept(h) == 0 })
		w.want("Unlock", next.Unlock(w.ctx()), nil)
	})
}

// A late copy of its acquire does not have a lock released that is kept for its lease, nor is it forgotten.
func TestRule6ALateCopyIsUndoneWhenNothingIsKept(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(w *world, h locking.Hold){
		"by Unlock":          func(w *world, h locking.Hold) { w.want("Unlock", h.Unlock(w.ctx()), locking.ErrLost) },
		"by the lease's end": func(w *world, _ locking.Hold) { w.free(5 * time.Second) },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			w := newWorld(t, 30*time.Second)
			h := w.must(w.ours.TryLock(w.ctx(), 0, 2*time.Second))
			open := make(chan struct{})
			w.spoil("acquire", 1, faultproxy.GateRequest(open))
			late := holding.SendAgain(h)
			w.reached(1)
			late.Note()
			holding.Lapse[*engine.Lock](h)
			if n := w.naming(h.Owner())["rlock.release"]; n != 0 {
				t.Errorf("%d releases were sent while the lock was kept", n)
			}
			end(w, h)
			acquires := len(w.sent("acquire"))
			close(open)
			redistest.Eventually(t, 5*time.Second, "the copy arrives", func() bool { return len(w.sent("acquire")) > acquires })
			w.free(1900 * time.Millisecond) // less than the lease that it would have
		})
	}
}
