package fairlock

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// An arrival is the place of a call in the order of arrival at the server.
type arrival struct {
	time     int64 // when the server executed the call, in microseconds
	position int64 // the call's position in the queue, or 0 if it did not wait
}

// before reports whether a arrived before b. Within one microsecond, the position decides.
func (a arrival) before(b arrival) bool {
	return a.time < b.time || a.time == b.time && a.position > 0 && b.position > 0 && a.position < b.position
}

// Four processes with eight goroutines each compete for the lock. Every call acquires it,
// and none does so before a call that reached the server earlier. No two holds overlap,
// and no key is left.
func TestGrantsFollowTheOrderOfArrivalAcrossProcesses(t *testing.T) {
	const processes, waiters = 4, 8
	turns := 157 // 5024 in all
	if testing.Short() {
		turns = 20
	}
	server := redistest.Start(t)
	start := time.Now()
	var all []*fixture.Process
	for range processes {
		all = append(all, startFairProcess(t, server.Addr(), waiters, 15*time.Second, turns))
	}
	rdb := server.Client(t)
	redistest.AwaitCount(t, "grants", processes*waiters*turns, func() int { return int(rdb.LLen(t.Context(), "grants").Val()) })
	for _, p := range all {
		redistest.Eventually(t, fixture.Timeout, "the process has finished", func() bool { return p.CountLines("finished") == 1 })
		if n := p.CountLines("failed"); n > 0 {
			t.Errorf("a process: got %d failures, want none", n)
		}
	}
	took := time.Since(start)
	grants, err := rdb.LRange(t.Context(), "grants", 0, -1).Result()
	if err != nil || len(grants) != processes*waiters*turns {
		t.Fatalf("grants: got %d, %v, want %d", len(grants), err, processes*waiters*turns)
	}
	inversions, waited, longest := 0, 0, 0
	var last arrival
	latest := map[string]int{} // the index of each process's latest grant
	for i, grant := range grants {
		fields := strings.Fields(grant)
		at, _ := strconv.ParseInt(fields[0], 10, 64)
		position, _ := strconv.ParseInt(fields[1], 10, 64)
		now := arrival{at, position}
		if now.position > 0 {
			waited++
		}
		if now.before(last) {
			inversions++
			t.Logf("grant %d: %v after %v", i, now, last)
		}
		last = now
		longest = max(longest, i-latest[fields[2]])
		latest[fields[2]] = i
	}
	if inversions > 0 {
		t.Errorf("grants out of order: got %d of %d, want none", inversions, len(grants))
	}
	if waited < len(grants)/2 {
		t.Errorf("calls that waited: got %d of %d, want at least half for a meaningful test", waited, len(grants))
	}
	server.AwaitCleanup(t, "*orders*")
	t.Logf("%d grants in %v (%.0f a second), %d waited, %d inversions; at most %d grants between two of one process",
		len(grants), took.Round(time.Millisecond), float64(len(grants))/took.Seconds(), waited, inversions, longest)
}

// Six callers make single attempts in a tight loop while the lock passes through ten
// waiters. No attempt succeeds before the queue is empty.
func TestTryLockNeverBypassesTheQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		ctx, cancel := context.WithCancel(z.Ctx())
		held := z.MustLock(z.Other)
		var all []*fixture.Waiter
		for range 10 {
			all = append(all, z.startQueued(z.Ctx(), z.Lock))
		}
		var callers sync.WaitGroup
		var attempts, bypassed atomic.Int64
		queueEmpty := make(chan struct{})
		for range 2 {
			l := z.DirectClient().FairLock("orders")
			for range 3 {
				callers.Go(func() {
					for ctx.Err() == nil {
						h, err := l.TryLock(z.Ctx(), 0, 0)
						attempts.Add(1)
						if err == nil {
							select {
							case <-queueEmpty:
							default:
								bypassed.Add(1)
							}
							err = h.Unlock(z.Ctx())
						}
						if err != nil && !errors.Is(err, holdfast.ErrNotAcquired) {
							t.Errorf("TryLock: %v", err)
						}
					}
				})
			}
		}
		z.MustUnlock(held)
		for i, w := range all {
			z.Await(500*time.Millisecond, "the next waiter has the lock", w.Done)
			time.Sleep(10 * time.Millisecond) // the critical section
			if i == len(all)-1 {
				close(queueEmpty)
			}
			z.AwaitAndUnlock(0, w)
		}
		cancel()
		callers.Wait()
		if attempts.Load() < 100 || bypassed.Load() > 0 {
			z.Errorf("attempts that bypassed the queue: got %d of %d, want none of at least 100", bypassed.Load(), attempts.Load())
		}
		z.awaitCleanup()
	})
}

// A re-entry does not join the queue, and raises the hold count to 2. Releasing it
// restores the count to 1, and only the outer Unlock admits the waiter.
func TestTheHolderReentersAheadOfWaiters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		outer := z.MustLock(z.Lock)
		w := z.startQueued(z.Ctx(), z.Other)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		if err != nil {
			z.Fatal(err)
		}
		z.WantCount(outer, "2")
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.wantWaiting(w)
		if n, err := z.Lock.HoldCount(outer.Context(z.Ctx())); n != 1 || err != nil {
			z.Errorf("HoldCount: got %d, %v, want 1", n, err)
		}
		z.MustUnlock(outer)
		z.AwaitAndUnlock(500*time.Millisecond, w)
		z.awaitCleanup()
	})
}

// ForceUnlock keeps the queue, so two waiters acquire in order. The former holder's
// Unlock returns ErrLost, and leaves the new holder's lock intact.
func TestForceUnlockWakesOnlyTheHeadOfTheQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		held := z.MustLock(z.Other)
		w := z.startQueued(z.Ctx(), z.Lock)
		later := z.startQueued(z.Ctx(), z.Other)
		if ok, err := z.Other.ForceUnlock(z.Ctx()); err != nil || !ok {
			z.Errorf("ForceUnlock: got %v, %v, want true", ok, err)
		}
		z.Await(500*time.Millisecond, "the first waiter has the lock", w.Done)
		z.wantWaiting(later)
		z.WantError("the holder's Unlock", held.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantCount(w.Hold, "1")
		z.AwaitAndUnlock(0, w)
		z.AwaitAndUnlock(500*time.Millisecond, later)
		z.awaitCleanup()
	})
}
