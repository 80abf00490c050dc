package holding_test

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/locking"
)

// However the owner ends: a copy of its acquire that arrives afterwards is undone, by one undo.
func TestRule3ALateCopyIsUndoneHoweverItsOwnerEnds(t *testing.T) {
	t.Parallel()
	forced := func(w *world) {
		if _, err := w.theirs.ForceUnlock(w.ctx()); err != nil {
			w.Fatal(err)
		}
	}
	for name, end := range map[string]func(w *world, h locking.Hold){
		"Unlock": func(w *world, h locking.Hold) { w.want("Unlock", h.Unlock(w.ctx()), nil) },
		"the last of 2": func(w *world, h locking.Hold) {
			inner := w.must(w.ours.Lock(h.Context(w.ctx())))
			w.want("inner Unlock", inner.Unlock(w.ctx()), nil)
			w.want("Unlock", h.Unlock(w.ctx()), nil)
		},
		"UnlockAll": func(w *world, h locking.Hold) {
			w.want("UnlockAll", holding.UnlockAll(w.ctx(), []*holding.Hold{h.(*holding.Hold)}, 1, 1)[0], nil)
		},
		"Unlock finds it gone": func(w *world, h locking.Hold) {
			forced(w)
			w.want("Unlock", h.Unlock(w.ctx()), locking.ErrLost)
		},
		"a renewal finds it gone": func(w *world, h locking.Hold) { holding.IsGone(h) },
		"Extend finds it gone": func(w *world, h locking.Hold) {
			forced(w)
			w.want("Extend", h.Extend(w.ctx(), time.Minute), locking.ErrLost)
		},
		"a re-entry finds it gone": func(w *world, h locking.Hold) {
			forced(w)
			_, err := w.ours.Lock(h.Context(w.ctx()))
			w.want("re-entry", err, locking.ErrLost)
		},
		"its time is over": func(w *world, h locking.Hold) { holding.Lapse[*engine.Lock](h) },
		"Drop":             func(w *world, h locking.Hold) { h.(*holding.Hold).End(holding.Unlocked) },
		"Lose":             func(w *world, h locking.Hold) { h.(*holding.Hold).End(holding.Lost) },
		"noted too late":   nil,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			w := newWorld(t, 30*time.Second)
			h := w.must(w.ours.Lock(w.ctx()))
			open := make(chan struct{})
			w.spoil("acquire", 1, faultproxy.GateRequest(open))
			late := holding.SendAgain(h)
			w.reached(1)
			if end != nil {
				late.Note()
				end(w, h)
			} else {
				w.want("Unlock", h.Unlock(w.ctx()), nil)
				late.Note()
			}
			w.free(time.Second)
			if n := holding.Kept(h); n != 1 {
				t.Errorf("the watchdog has %d entries once the owner has ended, want 1, the undo of what may arrive", n)
			}
			acquires := len(w.sent("acquire"))
			close(open)
			redistest.Eventually(t, 5*time.Second, "the copy arrives", func() bool { return len(w.sent("acquire")) > acquires })
			w.free(3 * time.Second)
		})
	}
}

// What has been answered before the release was sent cannot come after it.
func TestAnAnsweredCopyNeedsNoUndo(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		h := w.must(w.ours.Lock(w.ctx()))
		late := holding.SendAgain(h)
		late.Note()
		late.Await()
		w.want("Unlock", h.Unlock(w.ctx()), nil)
		if n := holding.Kept(h); n != 0 {
			t.Errorf("the watchdog has %d entries, want none", n)
		}
	})
}

// The heir would have the id that an undo releases.
func TestAnOwnerWithLateCopiesIsNotHandedOver(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		h := w.must(w.ours.Lock(w.ctx()))
		if !holding.HandsOver(h) {
			t.Error("got a hold that is not handed over, want one that is")
		}
		holding.SendAgain(h).Note()
		if holding.HandsOver(h) {
			t.Error("got a hold that is handed over, though a copy of its acquire may still arrive")
		}
		w.want("Unlock", h.Unlock(w.ctx()), nil)
	})
}
