package holds

import (
	"context"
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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func mustGiveAway(z *fixture.Env, h holdfast.Hold, lease time.Duration) string {
	z.Helper()
	text, err := holdfast.GiveAway(z.Ctx(), h, lease)
	if err != nil {
		z.Fatalf("GiveAway: %v", err)
	}
	return text
}

func mustTakeUp(z *fixture.Env, l holdfast.Lock, text string, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	h, err := holdfast.TakeUp(z.Ctx(), l, text, opts...)
	if err != nil {
		z.Fatalf("TakeUp: %v", err)
	}
	return h
}

func TestGiveAwayAndTakeUp(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		h := z.MustLock(z.Lock)
		ctx := h.Context(z.Ctx())
		text := mustGiveAway(z, h, time.Minute)
		z.WantError("Err of the hold", h.Err(), holdfast.ErrUnlocked)
		z.WantError("its context", ctx.Err(), ctx.Err())
		if ctx.Err() == nil {
			z.Error("the hold's context goes on")
		}
		if len(text) > 128 || strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
			z.Errorf("text: got %q, want at most 128 printable bytes", text)
		}
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("the giver's TryLock", err, holdfast.ErrNotAcquired)
		z.WantError("a deferred Unlock", h.Unlock(z.Ctx()), nil)
		_, err = z.Other.TryLock(z.Ctx(), 0, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)

		taken := mustTakeUp(z, z.Other, " "+text+"\n")
		if ttl := z.TTL(); ttl > 30*time.Second {
			z.Errorf("TTL: got %v, want that of the new hold", ttl)
		}
		if taken.Owner() == h.Owner() || taken.Count() != 1 {
			z.Errorf("got owner %s with count %d, want a new one with 1", taken.Owner(), taken.Count())
		}
		z.WantCount(taken, "1")
		for _, l := range []holdfast.Lock{z.Lock, z.Other} {
			_, err = holdfast.TakeUp(z.Ctx(), l, text)
			z.WantError("a second TakeUp", err, holdfast.ErrLost)
		}
		inner, err := z.Other.Lock(taken.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.MustUnlock(inner)
		z.MustUnlock(taken)
		z.AwaitFree(fixture.Slack)
		_, err = holdfast.TakeUp(z.Ctx(), z.Lock, text)
		z.WantError("TakeUp of a free lock", err, holdfast.ErrLost)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Lock))
	})
}

// A text that nobody takes up is void when its time is over, and so is one of a lock that was freed.
func TestGiveAwayIsOverWithItsLease(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithLease(fixture.ShortLease))
		text := mustGiveAway(z, h, least)
		keptUntil(z, start.Add(least))
		_, err := holdfast.TakeUp(z.Ctx(), z.Lock, text)
		z.WantError("TakeUp", err, holdfast.ErrLost)

		text = mustGiveAway(z, z.MustLock(z.Lock), 0)
		if freed, err := z.Other.ForceUnlock(z.Ctx()); !freed || err != nil {
			z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		_, err = holdfast.TakeUp(z.Ctx(), z.Lock, text)
		z.WantError("TakeUp after a ForceUnlock", err, holdfast.ErrLost)
	})
}

func TestGiveAwayOfWhatCannotBeGivenAway(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		_, err = holdfast.GiveAway(z.Ctx(), inner, 0)
		z.WantRefusal("GiveAway of one of two holds", err, "reentered")
		z.MustUnlock(inner)
		_, err = holdfast.GiveAway(z.Ctx(), outer, time.Microsecond)
		z.WantError("GiveAway with nonsense", err, holdfast.ErrInvalidDuration)
		z.WantError("the hold", outer.Err(), nil)
		z.WantCount(outer, "1")

		for _, text := range []string{"", outer.Owner(), "holdfast-lock.", "holdfast-lock.0." + outer.Owner() + ".00000000"} {
			_, err = holdfast.TakeUp(z.Ctx(), z.Other, text)
			z.WantRefusal("TakeUp of "+text, err, "invalid transfer token")
		}
		z.WantError("the hold", outer.Err(), nil)
		z.MustUnlock(outer)
		_, err = holdfast.GiveAway(z.Ctx(), outer, 0)
		z.WantError("GiveAway after Unlock", err, holdfast.ErrUnlocked)

		lost := z.MustLock(z.Lock)
		if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		_, err = holdfast.GiveAway(z.Ctx(), lost, 0)
		z.WantError("GiveAway of a lost hold", err, holdfast.ErrLost)
		z.WantError("its Unlock", lost.Unlock(z.Ctx()), nil)
	})
}

func TestGiveAwayOfOthers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		multi := z.Client.MultiLock(z.Lock)
		h := z.MustLock(multi)
		if _, err := holdfast.GiveAway(z.Ctx(), h, 0); err == nil || h.Err() != nil {
			z.Errorf("GiveAway of a multi lock's hold: got %v, and the hold %v", err, h.Err())
		}
		if _, err := holdfast.GiveAway(z.Ctx(), nil, 0); err == nil {
			z.Error("GiveAway of nil: got no error")
		}
		for _, l := range []holdfast.Lock{nil, multi} {
			if _, err := holdfast.TakeUp(z.Ctx(), l, "text"); err == nil {
				z.Errorf("TakeUp with %v: got no error", l)
			}
		}
	})
}

// The answers to both sides get lost: the lock is given once, and nothing is left of it.
func TestHazardGiveAwayIsLost(t *testing.T) {
	onEachLossOfSingles(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h := z.MustLock(z.Lock)
		z.InjectFault(d)
		text := mustGiveAway(z, h, time.Minute)
		z.InjectFault(d)
		taken := mustTakeUp(z, z.Lock, text)
		_, err := z.Other.TryLock(z.Ctx(), fixture.Slack, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantCount(taken, "1")
		z.MustUnlock(taken)
		z.AwaitFree(fixture.Slack)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// Without an answer there is no text, and no hold: the lock is freed in the background.
func TestHazardGiveAwayIsNeverAnswered(t *testing.T) {
	onEachLossOfSingles(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h := z.MustLock(z.Lock)
		z.InjectFaults("rlock.pass_on", d)
		ctx, cancel := context.WithTimeout(z.Ctx(), fixture.Slack)
		defer cancel()
		text, err := holdfast.GiveAway(ctx, h, time.Minute)
		z.WantError("GiveAway", err, holdfast.ErrUnavailable)
		if text != "" {
			z.Errorf("text: got %q, want none", text)
		}
		z.WantError("the hold", h.Err(), holdfast.ErrUnlocked)
		z.AwaitFree(5 * time.Second)
		z.AwaitAndUnlock(5*time.Second, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

func TestHazardTakeUpIsNeverAnswered(t *testing.T) {
	onEachLossOfSingles(t, func(z *fixture.Env, d faultproxy.Decision, executed bool) {
		text := mustGiveAway(z, z.MustLock(z.Other), time.Minute)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.take_up") || c.Runs("fencedlock.acquire") {
				return d
			}
			return faultproxy.Pass
		})
		ctx, cancel := context.WithTimeout(z.Ctx(), 2*fixture.Slack)
		defer cancel()
		_, err := holdfast.TakeUp(ctx, z.Lock, text)
		z.WantError("TakeUp", err, holdfast.ErrUnavailable)
		if executed { // what it had taken is given back
			z.AwaitFree(5 * time.Second)
			return
		}
		z.MustUnlock(mustTakeUp(z, z.Other, text)) // the text still counts; a copy that is on its way still meets its fate
	})
}

// Many have the text: one gets the lock.
func TestTakeUpIsForOne(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		var all sync.WaitGroup
		for range 20 {
			text := mustGiveAway(z, z.MustLock(z.Lock), time.Minute)
			var won atomic.Int32
			for _, c := range []*holdfast.Client{z.Client, z.DirectClient(), z.DirectClient()} {
				all.Go(func() {
					h, err := holdfast.TakeUp(z.Ctx(), kind.Lock(c, "orders"), text)
					switch {
					case err == nil:
						won.Add(1)
						_ = h.Unlock(z.Ctx())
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
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		text := mustGiveAway(z, z.MustLock(z.Lock, holdfast.WithMinHold(least)), 0)
		z.MustUnlock(mustTakeUp(z, z.Other, text))
		keptUntil(z, start.Add(least))
	})
}

func TestOwnerOf(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		_, err := holdfast.OwnerOf(z.Ctx(), z.Lock)
		z.WantError("OwnerOf a free lock", err, holdfast.ErrNotHeld)
		h := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(h.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		owner, err := holdfast.OwnerOf(z.Ctx(), z.Other)
		if owner != h.Owner() || err != nil {
			z.Errorf("OwnerOf: got %q %v, want %q", owner, err, h.Owner())
		}

		w := fixture.StartWaiter(z.Ctx(), z.Other)
		redistest.Eventually(z, fixture.Timeout, "it waits", func() bool { return waiting(z) })
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Other, "somebody:1"); freed || err != nil {
			z.Errorf("ForceUnlockOwner of somebody: got %v %v, want false", freed, err)
		}
		if place := firstInQueue(z); place != "" {
			if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Lock, place); freed || err != nil {
				z.Errorf("ForceUnlockOwner of one who waits: got %v %v, want false", freed, err)
			}
			if now := firstInQueue(z); now != place {
				z.Errorf("first in the queue: got %q, want %q", now, place)
			}
		}
		z.WantCount(h, "2")
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Other, owner); !freed || err != nil {
			z.Errorf("ForceUnlockOwner: got %v %v, want true", freed, err)
		}
		z.Await(fixture.Timeout, "the waiter has the lock", w.Done)
		z.WantError("the waiter", w.Err, nil)
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Other, owner); freed || err != nil {
			z.Errorf("ForceUnlockOwner once more: got %v %v, want false", freed, err)
		}
		z.WantCount(w.Hold, "1")
		z.WantError("inner Unlock", inner.Unlock(z.Ctx()), holdfast.ErrLost)
		z.MustUnlock(w.Hold)
	})
}

// What is to be kept is kept to its time, and no longer, whoever takes the lock up, and whether he hears of it or not.
func TestTakeUpKeepsAMinHoldToItsTime(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		text := mustGiveAway(z, z.MustLock(z.Lock, holdfast.WithMinHold(least)), time.Minute)
		time.Sleep(least / 2)
		z.MustUnlock(mustTakeUp(z, z.Lock, text, holdfast.WithLease(100*time.Millisecond)))
		if ttl, rest := z.TTL(), time.Until(start.Add(least)); ttl > rest+fixture.Slack || ttl < rest-fixture.Slack {
			z.Errorf("after Unlock: got a TTL of %v, want %v", ttl, rest)
		}
		keptUntil(z, start.Add(least))
	})
}

func TestHazardTakeUpOfAMinHoldIsNeverAnswered(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		start := time.Now()
		text := mustGiveAway(z, z.MustLock(z.Other, holdfast.WithMinHold(least)), time.Minute)
		z.InjectFaults("rlock.take_up", faultproxy.DropReply)
		ctx, cancel := context.WithTimeout(z.Ctx(), least/3)
		defer cancel()
		_, err := holdfast.TakeUp(ctx, z.Lock, text)
		z.WantError("TakeUp", err, holdfast.ErrUnavailable)
		keptUntil(z, start.Add(least))
	})
}

// The undo of a re-entry that was not answered goes on while the lock is given away. It frees nothing.
func TestHazardGiveAwayBesideAnUndo(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for range 30 {
			h := z.MustLock(z.Lock)
			z.InjectFaults("rlock.acquire", faultproxy.DropReply)
			ctx, cancel := context.WithTimeout(z.Ctx(), 20*time.Millisecond)
			_, err := z.Lock.Lock(h.Context(ctx))
			cancel()
			z.WantError("a re-entry without an answer", err, holdfast.ErrUnavailable)
			z.Proxy.Decide(nil)
			text := mustGiveAway(z, h, time.Minute)
			z.MustUnlock(mustTakeUp(z, z.Other, text))
		}
	})
}

func TestGiveAwayHasALimit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Lock, holdfast.WithLease(time.Hour))
		z.Proxy.BlackHole(true)
		start := time.Now()
		_, err := holdfast.GiveAway(t.Context(), h, 0)
		z.WantError("GiveAway", err, holdfast.ErrUnavailable)
		z.WantWithin(4*time.Second, "GiveAway", start)
		z.Proxy.BlackHole(false)
		z.AwaitFree(10 * time.Second)
	})
}

func TestGiveAwayDefaultsToTheLeaseOfTheHold(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		mustGiveAway(z, z.MustLock(z.Lock), 0)
		if ttl := z.TTL(); ttl > fixture.ShortLease || ttl < fixture.ShortLease-fixture.Slack {
			z.Errorf("TTL: got %v, want %v", ttl, fixture.ShortLease)
		}
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

func TestHazardGiveAwayAfterARetriedAcquire(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		// With the default read timeout, a dropped reply outlasts GiveAway's time limit.
		rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })
		lock := kind.Lock(z.NewClient(rdb), "orders")
		for _, loss := range fixture.LossModes {
			z.InjectFault(faultproxy.ResetAfter)
			h := z.MustLock(lock)
			var sent atomic.Int32
			z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Runs("rlock.pass_on") && sent.Add(1) == 1 {
					return loss.Decision
				}
				return faultproxy.Pass
			})
			text, err := holdfast.GiveAway(z.Ctx(), h, time.Minute)
			// A duplicate that follows a late acquire would make a used text valid again.
			if got := sent.Load(); got != 1 {
				z.Errorf("%s: got %d transfers, want 1", loss.Name, got)
			}
			if loss.Executed {
				z.WantError(loss.Name, err, nil)
				z.MustUnlock(mustTakeUp(z, z.Other, text))
			} else {
				z.WantError(loss.Name, err, holdfast.ErrUnavailable)
			}
			z.AwaitFree(time.Second)
		}
	})
}

// onEachLossOfSingles runs a test for each kind, and for each way to lose a command.
func onEachLossOfSingles(t *testing.T, test func(z *fixture.Env, d faultproxy.Decision, executed bool)) {
	t.Parallel()
	for _, kind := range fixture.SingleKinds {
		for _, loss := range fixture.LossModes {
			redistest.RunVirtual(t, kind.Name+"/"+loss.Name, func(t *testing.T) {
				z := fixture.New(t)
				z.Lock, z.Other = kind.Lock(z.Client, "orders"), kind.Lock(z.DirectClient(), "orders")
				test(z, loss.Decision, loss.Executed)
			})
		}
	}
}

// waiting tells whether somebody listens for the lock, or stands in its queue.
func waiting(z *fixture.Env) bool { return z.Subscribers() > 0 || firstInQueue(z) != "" }

func firstInQueue(z *fixture.Env) string {
	z.Helper()
	first, err := z.Server.Do(z.Ctx(), "LINDEX", "redisson_lock_queue:{orders}", 0).Text()
	if err != nil && !errors.Is(err, redis.Nil) {
		z.Fatal(err)
	}
	return first
}
