package watchdog

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Twenty servers have one renewal each, so no call is full. The calls are sent in the
// order of their deadlines, which is the reverse of the order of the servers' names.
func TestPartialCallsAreSentInDeadlineOrder(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		var want []string
		for i := range 20 {
			l := &lease{w: w, key: string(rune('z' - i)), term: 30*time.Second + time.Duration(i)*time.Microsecond}
			want = append(want, l.key)
			l.start()
		}
		time.Sleep(10500 * time.Millisecond)
		s.change(func() {
			if got := slices.Concat(s.calls...); !slices.Equal(got, want) {
				t.Errorf("got calls %v, want %v", got, want)
			}
		})
	})
}

// A renewal is sent up to 5 ms early to share a round with another renewal, but not to
// share it with a lapse.
func TestARenewalIsSentEarlyOnlyToJoinAnother(t *testing.T) {
	for _, test := range []struct {
		name      string
		others    []time.Duration // when others are renewed
		lapse     time.Duration   // when another one lapses
		wantAfter time.Duration
	}{
		{name: "alone", wantAfter: time.Second},
		{name: "with a lapse 4 ms before", lapse: 996 * time.Millisecond, wantAfter: time.Second},
		{name: "with another one 4 ms before", others: []time.Duration{996 * time.Millisecond}, wantAfter: 996 * time.Millisecond},
		{name: "with another one 6 ms before", others: []time.Duration{994 * time.Millisecond}, wantAfter: time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
				s.change(func() { s.reply = func(string) (script.Reply, bool) { return script.Reply{}, false } })
				start := time.Now()
				var after []time.Duration
				l := &funcLease{renewal: func() { after = append(after, time.Since(start)) }}
				w.Put(&l.entry, l, renewInOneSecond(start))
				for _, at := range test.others {
					other := &funcLease{}
					w.Put(&other.entry, other, Schedule{RenewAt: start.Add(at), Retry: time.Hour, Deadline: start.Add(time.Hour)})
				}
				if test.lapse > 0 {
					other := &funcLease{}
					w.Put(&other.entry, other, Schedule{Deadline: start.Add(test.lapse)})
				}
				time.Sleep(1500 * time.Millisecond)
				synctest.Wait()
				if len(after) != 1 || after[0] != test.wantAfter {
					t.Errorf("got renewals after %v, want one after %v", after, test.wantAfter)
				}
			})
		})
	}
}

// The timer is postponed only when it fires. Locks that are acquired and released in
// quick succession therefore do not wake the goroutine each time. Once the timer has
// fired with no lease left, it is not set again.
func TestRemovingALeaseDoesNotPostponeTheTimer(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		armed := func() instant {
			synctest.Wait()
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.wakeAt
		}
		l := &funcLease{}
		w.Put(&l.entry, l, renewInOneSecond(time.Now()))
		first := armed()
		w.Remove(&l.entry)
		time.Sleep(time.Millisecond)
		earlier := &funcLease{} // wakes the goroutine again
		w.Put(&earlier.entry, earlier, Schedule{Deadline: time.Now().Add(time.Millisecond)})
		time.Sleep(2 * time.Millisecond)
		if got := armed(); got != never {
			t.Errorf("got the timer set for %v without any lease, want never", time.Duration(got))
		}
		for range 10 {
			w.Put(&l.entry, l, renewInOneSecond(time.Now()))
			if got := armed(); got > first+instant(time.Second) {
				t.Errorf("got the timer set for %v, want at most a second after the first renewal", time.Duration(got))
			}
			before := armed()
			w.Remove(&l.entry)
			w.signal()
			if got := armed(); got != before {
				t.Errorf("got the timer set for %v after a removal, want still %v", time.Duration(got), time.Duration(before))
			}
		}
	})
}

// Whether the reply arrives before or after Send returns, the entry drops its reference
// to the call, so that the call can be garbage collected.
func TestAnEntryDoesNotRetainACallThatHasItsReply(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := New(func(ops []script.Op, onReply func([]script.Reply, time.Time)) func(time.Duration) bool {
					go func() {
						time.Sleep(delay)
						onReply([]script.Reply{renewed}, time.Now())
					}()
					time.Sleep(time.Millisecond) // a real Send does not block, but the reply can be this fast
					return func(time.Duration) bool { return false }
				}, shard)
				defer w.Close()
				l := &funcLease{}
				w.Put(&l.entry, l, Schedule{RenewAt: time.Now(), Retry: time.Minute, Deadline: time.Now().Add(time.Hour)})
				time.Sleep(10 * time.Second)
				synctest.Wait()
				w.mu.Lock()
				defer w.mu.Unlock()
				if l.entry.call != nil {
					t.Error("got an entry that still refers to the call, want nil")
				}
			})
		})
	}
}

// Send returns a function that reports whether the call is still queued. It is called
// once when a retry is due, without the watchdog's mutex, because it may lock a mutex
// under which other code calls the watchdog. Send and Renewal may call the watchdog too.
func TestQueuedIsCalledWithoutTheWatchdogsMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		var w *Watchdog
		w = New(func([]script.Op, func([]script.Reply, time.Time)) func(time.Duration) bool {
			w.Len()
			return func(time.Duration) bool {
				calls++
				if !w.mu.TryLock() {
					t.Error("got a call of queued with the watchdog's mutex held, want it unlocked")
					return true
				}
				w.mu.Unlock()
				return true
			}
		}, shard)
		defer w.Close()
		l := &funcLease{renewal: func() { w.Len() }}
		w.Put(&l.entry, l, renewInOneSecond(time.Now()))
		time.Sleep(2500 * time.Millisecond)
		synctest.Wait()
		if calls != 1 {
			t.Errorf("got %d calls of queued, want 1", calls)
		}
	})
}

// Three leases lapse at the same time, and the first callback removes the others. Only
// that one Lapsed call is made.
func TestARemovedLeaseIsNotReportedAsLapsedInTheSameRound(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		leases := make([]funcLease, 3)
		calls := 0
		for i := range leases {
			leases[i].lapsed = func() {
				calls++
				for j := range leases {
					w.Remove(&leases[j].entry)
				}
			}
			w.Put(&leases[i].entry, &leases[i], Schedule{Deadline: time.Now().Add(time.Second)})
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if calls != 1 {
			t.Errorf("got %d lapses, want 1: the first removed the others", calls)
		}
	})
}

// Three renewals are due at the same time, and the first callback removes the others.
// Only that one Renewal call is made.
func TestARemovedLeaseIsNotRenewedInTheSameRound(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() { s.reply = func(string) (script.Reply, bool) { return script.Reply{}, false } })
		leases := make([]funcLease, 3)
		calls := 0
		for i := range leases {
			leases[i].renewal = func() {
				calls++
				for j := range leases {
					w.Remove(&leases[j].entry)
				}
			}
			w.Put(&leases[i].entry, &leases[i], renewInOneSecond(time.Now()))
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if calls != 1 {
			t.Errorf("got %d renewals, want 1: the first removed the others", calls)
		}
	})
}

// The process pauses for two hours in the first of three renewals that are due together.
// The other two leases are not renewed, although they were valid when the round began,
// and all three are reported as lapsed.
func TestLeasesThatLapseDuringAPausedRoundAreNotRenewed(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		leases := make([]funcLease, 3)
		renewals, lapses := 0, 0
		for i := range leases {
			leases[i].renewal = func() { renewals++; time.Sleep(2 * time.Hour) }
			leases[i].lapsed = func() { lapses++ }
			w.Put(&leases[i].entry, &leases[i], renewInOneSecond(time.Now()))
		}
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		if renewals != 1 || lapses != len(leases) {
			t.Errorf("got %d renewals and %d lapses, want 1 and %d", renewals, lapses, len(leases))
		}
	})
}

// A round of 5,000 slow renewals lasts from 1 s to 6 s. Another lease's deadline at 1.5 s
// is reported by 2.6 s, without waiting for the end of the round.
func TestADeadlineIsReportedDuringALongRound(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		start := time.Now()
		var lapsed time.Duration
		urgent := &funcLease{lapsed: func() { lapsed = time.Since(start) }}
		w.Put(&urgent.entry, urgent, Schedule{Deadline: start.Add(1500 * time.Millisecond)})
		leases := make([]funcLease, 5000)
		for i := range leases {
			leases[i].renewal = func() { time.Sleep(time.Millisecond) }
			w.Put(&leases[i].entry, &leases[i], renewInOneSecond(start))
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if lapsed < 1500*time.Millisecond || lapsed > 2600*time.Millisecond {
			t.Errorf("got the lapse after %v, want soon after 1.5s, although the round lasts until 6s", lapsed)
		}
	})
}
