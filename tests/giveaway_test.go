package tests

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func (z *hazard) mustGiveAway(h holdfast.Hold, lease time.Duration) string {
	z.Helper()
	text, err := holdfast.GiveAway(z.ctx(), h, lease)
	if err != nil {
		z.Fatalf("GiveAway: %v", err)
	}
	return text
}

func (z *hazard) mustTakeUp(l holdfast.Lock, text string, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	h, err := holdfast.TakeUp(z.ctx(), l, text, opts...)
	if err != nil {
		z.Fatalf("TakeUp: %v", err)
	}
	return h
}

func TestGiveAwayAndTakeUp(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		h := z.mustLock(z.lock)
		ctx := h.Context(z.ctx())
		text := z.mustGiveAway(h, time.Minute)
		z.want("Err of the hold", h.Err(), holdfast.ErrUnlocked)
		z.want("its context", ctx.Err(), ctx.Err())
		if ctx.Err() == nil {
			z.Error("the hold's context goes on")
		}
		if len(text) > 128 || strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
			z.Errorf("text: got %q, want at most 128 printable bytes", text)
		}
		_, err := z.lock.TryLock(z.ctx(), 0, 0)
		z.want("the giver's TryLock", err, holdfast.ErrNotAcquired)
		z.want("a deferred Unlock", h.Unlock(z.ctx()), nil)
		_, err = z.other.TryLock(z.ctx(), 0, 0)
		z.want("another client's TryLock", err, holdfast.ErrNotAcquired)

		taken := z.mustTakeUp(z.other, " "+text+"\n")
		if ttl := z.ttl(); ttl > 30*time.Second {
			z.Errorf("TTL: got %v, want that of the new hold", ttl)
		}
		if taken.Owner() == h.Owner() || taken.Count() != 1 {
			z.Errorf("got owner %s with count %d, want a new one with 1", taken.Owner(), taken.Count())
		}
		z.wantCount(taken, "1")
		for _, l := range []holdfast.Lock{z.lock, z.other} {
			_, err = holdfast.TakeUp(z.ctx(), l, text)
			z.want("a second TakeUp", err, holdfast.ErrLost)
		}
		inner, err := z.other.Lock(taken.Context(z.ctx()))
		z.want("re-entry", err, nil)
		z.mustUnlock(inner)
		z.mustUnlock(taken)
		z.freeWithin(slack)
		_, err = holdfast.TakeUp(z.ctx(), z.lock, text)
		z.want("TakeUp of a free lock", err, holdfast.ErrLost)
		z.gets(slack, wait(z.ctx(), z.lock))
	})
}

// A text that nobody takes up is void when its time is over, and so is one of a lock that was freed.
func TestGiveAwayIsOverWithItsLease(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		start := time.Now()
		h := z.mustLock(z.lock, holdfast.WithLease(shortLease))
		text := z.mustGiveAway(h, least)
		z.keptUntil(start.Add(least))
		_, err := holdfast.TakeUp(z.ctx(), z.lock, text)
		z.want("TakeUp", err, holdfast.ErrLost)

		text = z.mustGiveAway(z.mustLock(z.lock), 0)
		if freed, err := z.other.ForceUnlock(z.ctx()); !freed || err != nil {
			z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		_, err = holdfast.TakeUp(z.ctx(), z.lock, text)
		z.want("TakeUp after a ForceUnlock", err, holdfast.ErrLost)
	})
}

func TestGiveAwayOfWhatCannotBeGivenAway(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		outer := z.mustLock(z.lock)
		inner, err := z.lock.Lock(outer.Context(z.ctx()))
		z.want("re-entry", err, nil)
		_, err = holdfast.GiveAway(z.ctx(), inner, 0)
		z.wantSaid("GiveAway of one of two holds", err, "reentered")
		z.mustUnlock(inner)
		_, err = holdfast.GiveAway(z.ctx(), outer, time.Microsecond)
		z.want("GiveAway with nonsense", err, holdfast.ErrInvalidDuration)
		z.want("the hold", outer.Err(), nil)
		z.wantCount(outer, "1")

		for _, text := range []string{"", outer.Owner(), "holdfast-lock.", "holdfast-lock.0." + outer.Owner() + ".00000000"} {
			_, err = holdfast.TakeUp(z.ctx(), z.other, text)
			z.wantSaid("TakeUp of "+text, err, "invalid transfer token")
		}
		z.want("the hold", outer.Err(), nil)
		z.mustUnlock(outer)
		_, err = holdfast.GiveAway(z.ctx(), outer, 0)
		z.want("GiveAway after Unlock", err, holdfast.ErrUnlocked)

		lost := z.mustLock(z.lock)
		if _, err := z.other.ForceUnlock(z.ctx()); err != nil {
			z.Fatal(err)
		}
		_, err = holdfast.GiveAway(z.ctx(), lost, 0)
		z.want("GiveAway of a lost hold", err, holdfast.ErrLost)
		z.want("its Unlock", lost.Unlock(z.ctx()), nil)
	})
}

func TestGiveAwayOfOthers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		multi := z.client.MultiLock(z.lock)
		h := z.mustLock(multi)
		if _, err := holdfast.GiveAway(z.ctx(), h, 0); err == nil || h.Err() != nil {
			z.Errorf("GiveAway of a multi lock's hold: got %v, and the hold %v", err, h.Err())
		}
		if _, err := holdfast.GiveAway(z.ctx(), nil, 0); err == nil {
			z.Error("GiveAway of nil: got no error")
		}
		for _, l := range []holdfast.Lock{nil, multi} {
			if _, err := holdfast.TakeUp(z.ctx(), l, "text"); err == nil {
				z.Errorf("TakeUp with %v: got no error", l)
			}
		}
	})
}

// The answers to both sides get lost: the lock is given once, and nothing is left of it.
func TestHazardGiveAwayIsLost(t *testing.T) {
	onEachLossOfSingles(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		h := z.mustLock(z.lock)
		z.spoil(d)
		text := z.mustGiveAway(h, time.Minute)
		z.spoil(d)
		taken := z.mustTakeUp(z.lock, text)
		_, err := z.other.TryLock(z.ctx(), slack, 0)
		z.want("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.wantCount(taken, "1")
		z.mustUnlock(taken)
		z.freeWithin(slack)
		z.gets(slack, wait(z.ctx(), z.other))
	})
}

// Without an answer there is no text, and no hold: the lock is freed in the background.
func TestHazardGiveAwayIsNeverAnswered(t *testing.T) {
	onEachLossOfSingles(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		h := z.mustLock(z.lock)
		z.spoilAll("rlock.pass_on", d)
		ctx, cancel := contextFor(z, slack)
		defer cancel()
		text, err := holdfast.GiveAway(ctx, h, time.Minute)
		z.want("GiveAway", err, holdfast.ErrUnavailable)
		if text != "" {
			z.Errorf("text: got %q, want none", text)
		}
		z.want("the hold", h.Err(), holdfast.ErrUnlocked)
		z.freeWithin(5 * time.Second)
		z.gets(5*time.Second, wait(z.ctx(), z.other))
	})
}

func TestHazardTakeUpIsNeverAnswered(t *testing.T) {
	onEachLossOfSingles(t, func(z *hazard, d faultproxy.Decision, executed bool) {
		text := z.mustGiveAway(z.mustLock(z.other), time.Minute)
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.take_up") || c.Runs("fencedlock.acquire") {
				return d
			}
			return faultproxy.Pass
		})
		ctx, cancel := contextFor(z, 2*slack)
		defer cancel()
		_, err := holdfast.TakeUp(ctx, z.lock, text)
		z.want("TakeUp", err, holdfast.ErrUnavailable)
		if executed { // what it had taken is given back
			z.freeWithin(5 * time.Second)
			return
		}
		z.mustUnlock(z.mustTakeUp(z.other, text)) // the text still counts; a copy that is on its way still meets its fate
	})
}

// Many have the text: one gets the lock.
func TestTakeUpIsForOne(t *testing.T) {
	onEachSingle(t, func(z *hazard, kind single) {
		var all sync.WaitGroup
		for range 20 {
			text := z.mustGiveAway(z.mustLock(z.lock), time.Minute)
			var won atomic.Int32
			for _, c := range []*holdfast.Client{z.client, z.direct(), z.direct()} {
				all.Go(func() {
					h, err := holdfast.TakeUp(z.ctx(), kind.lock(c, "orders"), text)
					switch {
					case err == nil:
						won.Add(1)
						_ = h.Unlock(z.ctx())
					case !errors.Is(err, holdfast.ErrLost):
						z.Errorf("TakeUp: %v", err)
					}
				})
			}
			all.Wait()
			if won.Load() != 1 {
				z.Fatalf("%d have taken it up, want 1", won.Load())
			}
		}
	})
}

func TestGiveAwayKeepsAMinHold(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		start := time.Now()
		text := z.mustGiveAway(z.mustLock(z.lock, holdfast.WithMinHold(least)), 0)
		z.mustUnlock(z.mustTakeUp(z.other, text))
		z.keptUntil(start.Add(least))
	})
}

func TestOwnerOf(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		_, err := holdfast.OwnerOf(z.ctx(), z.lock)
		z.want("OwnerOf a free lock", err, holdfast.ErrNotHeld)
		h := z.mustLock(z.lock)
		inner, err := z.lock.Lock(h.Context(z.ctx()))
		z.want("re-entry", err, nil)
		owner, err := holdfast.OwnerOf(z.ctx(), z.other)
		if owner != h.Owner() || err != nil {
			z.Errorf("OwnerOf: got %q %v, want %q", owner, err, h.Owner())
		}

		w := wait(z.ctx(), z.other)
		redistest.Eventually(z, patience, "it waits", func() bool { return z.waiting() })
		if freed, err := holdfast.ForceUnlockOwner(z.ctx(), z.other, "somebody:1"); freed || err != nil {
			z.Errorf("ForceUnlockOwner of somebody: got %v %v, want false", freed, err)
		}
		if place := z.firstInQueue(); place != "" {
			if freed, err := holdfast.ForceUnlockOwner(z.ctx(), z.lock, place); freed || err != nil {
				z.Errorf("ForceUnlockOwner of one who waits: got %v %v, want false", freed, err)
			}
			if now := z.firstInQueue(); now != place {
				z.Errorf("first in the queue: got %q, want %q", now, place)
			}
		}
		z.wantCount(h, "2")
		if freed, err := holdfast.ForceUnlockOwner(z.ctx(), z.other, owner); !freed || err != nil {
			z.Errorf("ForceUnlockOwner: got %v %v, want true", freed, err)
		}
		z.waitFor(patience, "the waiter has the lock", w.done)
		z.want("the waiter", w.err, nil)
		if freed, err := holdfast.ForceUnlockOwner(z.ctx(), z.other, owner); freed || err != nil {
			z.Errorf("ForceUnlockOwner once more: got %v %v, want false", freed, err)
		}
		z.wantCount(w.hold, "1")
		z.want("inner Unlock", inner.Unlock(z.ctx()), holdfast.ErrLost)
		z.mustUnlock(w.hold)
	})
}

// What is to be kept is kept to its time, and no longer, whoever takes the lock up, and whether he hears of it or not.
func TestTakeUpKeepsAMinHoldToItsTime(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		start := time.Now()
		text := z.mustGiveAway(z.mustLock(z.lock, holdfast.WithMinHold(least)), time.Minute)
		time.Sleep(least / 2)
		z.mustUnlock(z.mustTakeUp(z.lock, text, holdfast.WithLease(100*time.Millisecond)))
		if ttl, rest := z.ttl(), time.Until(start.Add(least)); ttl > rest+slack || ttl < rest-slack {
			z.Errorf("after Unlock: got a TTL of %v, want %v", ttl, rest)
		}
		z.keptUntil(start.Add(least))
	})
}

func TestHazardTakeUpOfAMinHoldIsNeverAnswered(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		start := time.Now()
		text := z.mustGiveAway(z.mustLock(z.other, holdfast.WithMinHold(least)), time.Minute)
		z.spoilAll("rlock.take_up", faultproxy.DropReply)
		ctx, cancel := contextFor(z, least/3)
		defer cancel()
		_, err := holdfast.TakeUp(ctx, z.lock, text)
		z.want("TakeUp", err, holdfast.ErrUnavailable)
		z.keptUntil(start.Add(least))
	})
}

// The undo of a re-entry that was not answered goes on while the lock is given away. It frees nothing.
func TestHazardGiveAwayBesideAnUndo(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		for range 30 {
			h := z.mustLock(z.lock)
			z.spoilAll("rlock.acquire", faultproxy.DropReply)
			ctx, cancel := contextFor(z, 20*time.Millisecond)
			_, err := z.lock.Lock(h.Context(ctx))
			cancel()
			z.want("a re-entry without an answer", err, holdfast.ErrUnavailable)
			z.proxy.Decide(nil)
			text := z.mustGiveAway(h, time.Minute)
			z.mustUnlock(z.mustTakeUp(z.other, text))
		}
	})
}

func TestGiveAwayHasALimit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.lock, holdfast.WithLease(time.Hour))
		z.proxy.BlackHole(true)
		start := time.Now()
		_, err := holdfast.GiveAway(t.Context(), h, 0)
		z.want("GiveAway", err, holdfast.ErrUnavailable)
		z.wantWithin(4*time.Second, "GiveAway", start)
		z.proxy.BlackHole(false)
		z.freeWithin(10 * time.Second)
	})
}

func TestGiveAwayDefaultsToTheLeaseOfTheHold(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		z.mustGiveAway(z.mustLock(z.lock), 0)
		if ttl := z.ttl(); ttl > shortLease || ttl < shortLease-slack {
			z.Errorf("TTL: got %v, want %v", ttl, shortLease)
		}
	}, holdfast.WithWatchdogTimeout(shortLease))
}

func TestHazardGiveAwayAfterARetriedAcquire(t *testing.T) {
	onEachSingle(t, func(z *hazard, kind single) {
		// With the default read timeout, a dropped reply outlasts GiveAway's time limit.
		rdb := z.dial(z.proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })
		lock := kind.lock(z.newClient(rdb), "orders")
		for _, loss := range losses {
			z.spoil(faultproxy.ResetAfter)
			h := z.mustLock(lock)
			var sent atomic.Int32
			z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Runs("rlock.pass_on") && sent.Add(1) == 1 {
					return loss.decision
				}
				return faultproxy.Pass
			})
			text, err := holdfast.GiveAway(z.ctx(), h, time.Minute)
			// A duplicate that follows a late acquire would make a used text valid again.
			if got := sent.Load(); got != 1 {
				z.Errorf("%s: got %d transfers, want 1", loss.name, got)
			}
			if loss.executed {
				z.want(loss.name, err, nil)
				z.mustUnlock(z.mustTakeUp(z.other, text))
			} else {
				z.want(loss.name, err, holdfast.ErrUnavailable)
			}
			z.freeWithin(time.Second)
		}
	})
}
