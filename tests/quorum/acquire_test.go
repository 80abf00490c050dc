package quorum_test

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
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A second owner is excluded, and is woken by the release. The lock works with three of
// five servers, and reports a missing majority with two.
func TestAQuorumLockExcludesAndWakesAndNeedsAMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		servers, newLock := startQuorumServers(t, 5)
		ctx := groups.TestContext(t)
		a, b := newLock(), newLock()
		h, err := a.Lock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.TryLock(ctx, 0, 0); !errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("got %v, want ErrNotAcquired", err)
		}
		got := make(chan error, 1)
		go func() {
			h, err := b.Lock(ctx)
			if err == nil {
				err = h.Unlock(ctx)
			}
			got <- err
		}()
		time.Sleep(200 * time.Millisecond)
		if err := h.Unlock(ctx); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		if err := <-got; err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("got the lock %v after the release, want the release to wake the waiter", took)
		}
		servers[0].Kill()
		servers[1].Kill()
		if err := a.Do(ctx, func(context.Context) error { return nil }); err != nil {
			t.Errorf("with 3 of 5: %v", err)
		}
		servers[2].Kill()
		_, err = a.TryLock(ctx, 0, 0)
		if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("with 2 of 5: got %v, want an error other than ErrNotAcquired", err)
		}
		groups.WantErrText(t, "with 2 of 5", err, "majority")
	})
}

// Eight goroutines, two for each of four sets of clients, lock ten times each. All 80
// turns succeed, and no two overlap.
func TestConcurrentQuorumHoldersNeverOverlap(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		_, newLock := startQuorumServers(t, 3)
		ctx := groups.TestContext(t)
		var inside, overlaps, turns atomic.Int32
		var wg sync.WaitGroup
		for range 4 {
			l := newLock()
			for range 2 {
				wg.Go(func() {
					for range 10 {
						h, err := l.Lock(ctx)
						if err != nil {
							t.Error(err)
							return
						}
						if inside.Add(1) > 1 {
							overlaps.Add(1)
						}
						turns.Add(1)
						time.Sleep(time.Millisecond)
						inside.Add(-1)
						if err := h.Unlock(ctx); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		wg.Wait()
		if overlaps.Load() != 0 || turns.Load() != 80 {
			t.Errorf("got %d overlaps and %d turns, want 0 and 80", overlaps.Load(), turns.Load())
		}
	})
}

// While other owners hold a majority, IsLocked is true, and TryLock returns
// ErrNotAcquired and releases the members that it got. While they hold two of five, Lock
// succeeds and IsHeld is true.
func TestAQuorumLockNeedsAMajorityOfFreeMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		for _, taken := range [][]int{{0, 1, 2}, {0, 2, 4}, {1, 2, 3, 4}} { // by other owners
			var others []holdfast.Hold
			for _, i := range taken {
				others = append(others, groups.MustLock(t, f.direct[i]))
			}
			for range 3 {
				_, err := f.lock.TryLock(groups.TestContext(t), 0, 0)
				groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
			}
			if locked, err := f.lock.IsLocked(groups.TestContext(t)); !locked || err != nil {
				t.Errorf("IsLocked: got %v %v, want true", locked, err)
			}
			redistest.Eventually(t, 2*time.Second, "the acquired members are rolled back", func() bool { return f.lockedServers() == len(taken) })
			for _, h := range others {
				groups.MustUnlock(t, h)
			}
		}
		others := []holdfast.Hold{groups.MustLock(t, f.direct[1]), groups.MustLock(t, f.direct[3])}
		h := groups.MustLock(t, f.lock)
		if locked, err := f.lock.IsHeld(h.Context(groups.TestContext(t))); !locked || err != nil {
			t.Errorf("IsHeld of three of five: got %v %v, want true", locked, err)
		}
		groups.MustUnlock(t, h)
		for _, other := range others {
			groups.MustUnlock(t, other)
		}
		groups.AwaitEmpty(t, f.servers...)
	})
}

// The allowance for clock drift is at least 2 ms, so a lease of 2 ms has no validity
// left.
func TestALeaseWithinTheDriftAllowanceIsNeverGranted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		for range 300 {
			h, err := f.lock.TryLock(groups.TestContext(t), 0, 2*time.Millisecond)
			if err == nil {
				t.Fatalf("got a hold (Err: %v) with a lease of 2ms, want an error", h.Err())
			}
		}
		groups.AwaitEmpty(t, f.servers...)
	})
}

// A round without a majority releases the members that it got. With the same owner, a
// late release could free the member for a later round.
func TestEachQuorumRoundUsesANewOwner(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		servers, quorumLock := startQuorumServers(t, 3)
		l := quorumLock()
		// Load the scripts on the third server.
		if _, err := l.IsLocked(groups.TestContext(t)); err != nil {
			t.Fatal(err)
		}
		servers[0].Kill()
		servers[1].Kill()
		monitor := servers[2].Monitor(t)
		ctx, cancel := context.WithCancel(groups.TestContext(t))
		result := make(chan error, 1)
		go func() {
			_, err := l.Lock(ctx)
			result <- err
		}()
		acquiresByOwner := func() map[string]int {
			owners := map[string]int{}
			for _, line := range monitor() {
				words := strings.Split(strings.Trim(line, `"`), `" "`)
				if words[len(words)-1] == "rlock.acquire" {
					keyCount, _ := strconv.Atoi(words[2])
					owners[words[4+keyCount]]++ // after the command, its script, its keys and the lease
				}
			}
			return owners
		}
		redistest.Eventually(t, 10*time.Second, "the call has run several rounds", func() bool { return len(acquiresByOwner()) >= 3 })
		cancel()
		groups.WantErr(t, "Lock", <-result, context.Canceled)
		for owner, n := range acquiresByOwner() {
			if n > 1 {
				t.Errorf("owner %s: got %d acquires, want 1", owner, n)
			}
		}
	})
}
