package watchdog

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// putIdle schedules l with a deadline that no test reaches.
func putIdle(w *Watchdog, l *benchLease, random *rand.Rand) {
	w.Put(&l.entry, l, Schedule{Deadline: time.Now().Add(time.Hour + time.Duration(random.Int32()))})
}

// withIdleLeases runs test with enough scheduled leases for several steps of an iteration.
func withIdleLeases(t *testing.T, test func(t *testing.T, w *Watchdog, leases []benchLease, random *rand.Rand)) {
	withWatchdog(t, func(t *testing.T, _ *fakeServer, w *Watchdog) {
		leases, random := make([]benchLease, 5*stepSize+1), rand.New(rand.NewPCG(1, 1))
		for i := range leases {
			putIdle(w, &leases[i], random)
		}
		test(t, w, leases, random)
	})
}

// Put waits for the mutex, so an acquire waits for whatever All reads in one step.
func TestAllReadsABoundedNumberOfLeasesAhead(t *testing.T) {
	withIdleLeases(t, func(t *testing.T, w *Watchdog, _ []benchLease, _ *rand.Rand) {
		visited := 0
		for range w.All {
			w.Close()
			visited++
		}
		if visited != stepSize {
			t.Errorf("got %d leases although all were removed after the first, want %d", visited, stepSize)
		}
	})
}

func TestAllVisitsEachRemainingLeaseOnceWhileTheScheduleChanges(t *testing.T) {
	withIdleLeases(t, func(t *testing.T, w *Watchdog, leases []benchLease, random *rand.Rand) {
		visits, removed := map[Lease]int{}, map[Lease]bool{}
		for visited := range w.All {
			visits[visited]++
			switch l := &leases[random.IntN(len(leases))]; {
			case removed[l]:
			case random.IntN(2) == 0:
				putIdle(w, l, random)
			default:
				w.Remove(&l.entry)
				removed[l] = true
			}
			if got, want := len(slices.Collect(w.All)), len(leases)-len(removed); got != want {
				t.Fatalf("got %d leases in a second iteration, want %d", got, want)
			}
		}
		for i := range leases {
			if l := &leases[i]; !removed[l] && visits[l] != 1 {
				t.Fatalf("got %d visits of lease %d, want 1", visits[l], i)
			}
		}
	})
}

func TestAllVisitsALeaseThatIsRemovedAndAddedAgain(t *testing.T) {
	withIdleLeases(t, func(t *testing.T, w *Watchdog, leases []benchLease, random *rand.Rand) {
		moved := &leases[2*stepSize]
		for l := range w.All {
			switch l {
			case &leases[0]:
				w.Remove(&moved.entry)
				putIdle(w, moved, random)
			case moved:
				return
			}
		}
		t.Error("got no visit of the lease, want one")
	})
}

func TestExpiredLeasesAndAbandonedIterationsLeaveNoEntries(t *testing.T) {
	withIdleLeases(t, func(t *testing.T, w *Watchdog, _ []benchLease, _ *rand.Rand) {
		for range w.All {
			break
		}
		time.Sleep(2 * time.Hour)
		w.mu.Lock()
		defer w.mu.Unlock()
		if e := w.entries.Front(); e != nil {
			t.Errorf("got the entry %+v, want none", e)
		}
	})
}
