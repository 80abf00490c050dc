package advisory

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// MarkContended affects only the given lock, and is forgotten after exactly contendedFor.
func TestALockIsContendedForTwoSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		tracker.MarkContended("a")
		time.Sleep(contendedFor - 1)
		if !tracker.Contended("a") || tracker.Contended("b") {
			t.Errorf("got %v and %v, want only the marked lock contended", tracker.Contended("a"), tracker.Contended("b"))
		}
		if time.Sleep(time.Nanosecond); tracker.Contended("a") {
			t.Error("got a contended lock, want it forgotten")
		}
	})
}

// suspension returns for how long the lock's queue stays suspended, in whole seconds.
func suspension(tracker *Tracker, key string) (seconds int) {
	for ; !tracker.Usable(key); seconds++ {
		time.Sleep(time.Second)
	}
	return seconds
}

// Suspensions double from 1s up to 60s, and start at 1s again after a time without
// failures. A failure during a suspension does not lengthen it. A suspended lock does not
// count as contended, and other locks stay usable.
func TestFailuresSuspendOneLocksQueueForGrowingTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		var got []int
		for range 8 {
			tracker.MarkContended("a")
			tracker.Suspend("a")
			tracker.Suspend("a") // an operation that was already in flight
			if tracker.Contended("a") || !tracker.Usable("b") {
				t.Fatalf("got contended %v and another lock usable %v, want false and true", tracker.Contended("a"), tracker.Usable("b"))
			}
			got = append(got, suspension(&tracker, "a"))
		}
		time.Sleep(forgetFailureAfter + contendedFor)
		tracker.Suspend("a")
		got = append(got, suspension(&tracker, "a"))
		if want := []int{1, 2, 4, 8, 16, 32, 60, 60, 1}; !slices.Equal(got, want) {
			t.Errorf("got suspensions of %v s, want %v", got, want)
		}
	})
}

// A missing permission makes the queue of each new lock fail once. Suspend reports such a
// series once, when it has lasted 7s (lastingAfter). After seriesGap without a failure,
// the Tracker has forgotten all locks, and reports the next series again.
func TestASeriesOfFailuresIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		for range 2 {
			var reported []int
			for second := range 100 {
				if tracker.Suspend(fmt.Sprint("lock", second)) {
					reported = append(reported, second)
				}
				time.Sleep(time.Second)
			}
			if want := []int{7}; !slices.Equal(reported, want) {
				t.Errorf("got reports after %v s, want %v", reported, want)
			}
			time.Sleep(seriesGap)
			if tracker.Usable("lock0"); len(tracker.locks) > 0 {
				t.Errorf("got %d locks in memory, want none", len(tracker.locks))
			}
		}
	})
}
