package watchdog

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/script"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// For three hours, 50 leases are each renewed once per third of their term, to within 1%.
// None lapses, which means reaching its deadline unrenewed, and all stay scheduled.
func TestEachLeaseIsRenewedForHours(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		var leases []*lease
		for i := range 50 {
			l := &lease{w: w, key: fmt.Sprint(i%3, "-", i), term: time.Duration(1+i%5) * 6 * time.Second}
			l.start()
			leases = append(leases, l)
		}
		time.Sleep(3 * time.Hour)
		for _, l := range leases {
			l.mu.Lock()
			if want := int(3 * time.Hour / (l.term / 3)); len(l.lapsed) > 0 || len(l.renewals) < want-want/100 || len(l.renewals) > want+want/100 {
				t.Errorf("term %v: got %d renewals and %d lapses, want about %d and none", l.term, len(l.renewals), len(l.lapsed), want)
			}
			l.mu.Unlock()
		}
		if w.Len() != 50 {
			t.Errorf("Len: got %d, want 50", w.Len())
		}
	})
}

// No renewal gets a reply. Each of 20 leases, whose deadlines are a nanosecond apart,
// gets one Lapsed call at its own deadline and is then no longer scheduled.
func TestAnUnconfirmedLeaseLapsesExactlyAtItsDeadline(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() { s.reply = func(string) (script.Reply, bool) { return script.Reply{}, false } })
		for i := range 20 {
			l := &lease{w: w, key: "k", term: time.Second + time.Duration(i)*time.Nanosecond}
			l.start()
			defer func() {
				l.mu.Lock()
				defer l.mu.Unlock()
				if len(l.lapsed) != 1 || !l.lapsed[0].Equal(l.deadline) {
					t.Errorf("got lapses at %v, want one at %v", l.lapsed, l.deadline)
				}
			}()
		}
		time.Sleep(time.Minute)
		if w.Len() != 0 {
			t.Errorf("Len: got %d, want 0", w.Len())
		}
	})
}

// A schedule without RenewAt causes no renewal, and one Lapsed call at its deadline.
func TestALeaseWithoutRenewalOnlyLapses(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		l := &lease{w: w, key: "k"}
		start := time.Now()
		w.Put(&l.entry, l, Schedule{Deadline: start.Add(time.Hour)})
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if len(l.renewals) != 0 || len(l.lapsed) != 1 || l.lapsed[0].Sub(start) != time.Hour {
			t.Errorf("got renewals %v and lapses %v, want only one lapse after an hour", l.renewals, l.lapsed)
		}
	})
}

// An unanswered renewal is sent again once per retry interval, here a second. The server
// replies again before the deadline, so the lease does not lapse.
func TestARenewalIsRetriedUntilItGetsAReply(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		unresponsive := true
		s.change(func() {
			s.reply = func(string) (script.Reply, bool) { return renewed, !unresponsive }
		})
		l := &lease{w: w, key: "k", term: 30 * time.Second}
		l.start()
		time.Sleep(15500 * time.Millisecond) // due at 10 s, then each second
		l.mu.Lock()
		if n := len(l.renewals); n < 5 || n > 6 {
			t.Errorf("got %d sends in 5.5 s without a reply, want 5 or 6", n)
		}
		l.mu.Unlock()
		s.change(func() { unresponsive = false })
		time.Sleep(time.Hour)
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.lapsed) != 0 {
			t.Error("got a lapse although a reply came before the deadline, want none")
		}
	})
}

// A renewal waits in the sender's queue for 15 retry intervals, and no retry is added.
// Retries resume once it has been sent.
func TestARenewalIsNotRetriedWhileItIsStillQueued(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() {
			s.queued = true
			s.reply = func(string) (script.Reply, bool) { return script.Reply{}, false }
		})
		l := &lease{w: w, key: "k", term: 30 * time.Second}
		l.start()
		time.Sleep(25 * time.Second)
		synctest.Wait()
		s.change(func() {
			if len(s.calls) != 1 {
				t.Errorf("got %d calls while the first was queued, want 1", len(s.calls))
			}
			s.queued = false
		})
		time.Sleep(2 * time.Second)
		s.change(func() {
			if len(s.calls) < 2 {
				t.Error("got no retry after the first call was sent, want one")
			}
		})
	})
}

// The first renewal's reply reports that the lease no longer exists, and the lease
// removes itself in its callback. No further renewal and no lapse follows.
func TestALeaseThatIsGoneFromRedisIsNeitherRenewedNorLapsed(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() {
			s.reply = func(string) (script.Reply, bool) { return script.Reply{Values: []any{"gone"}}, true }
		})
		l := &lease{w: w, key: "k", term: 30 * time.Second}
		l.start()
		time.Sleep(time.Hour)
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.renewals) != 1 || !slices.Equal(l.replies, []string{"gone"}) || len(l.lapsed) != 0 {
			t.Errorf("got %d renewals, replies %v and lapses %v, want 1, gone and none", len(l.renewals), l.replies, l.lapsed)
		}
	})
}

// A lease is removed, twice, while its renewal is in flight. It gets no reply, no further
// renewal and no lapse. The reply is dropped even if the lease is added again.
func TestARemovedLeaseGetsNoCallbacks(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() { s.delay = 3 * time.Second })
		l := &lease{w: w, key: "k", term: 30 * time.Second}
		l.start()
		time.Sleep(10500 * time.Millisecond) // a renewal is in flight
		w.Remove(&l.entry)
		w.Remove(&l.entry)
		time.Sleep(time.Hour)
		l.mu.Lock()
		if len(l.replies) != 0 || len(l.lapsed) != 0 || len(l.renewals) != 1 {
			t.Errorf("after Remove: got replies %v, lapses %v and %d renewals, want none, none and 1", l.replies, l.lapsed, len(l.renewals))
		}
		l.mu.Unlock()
		// A reply to an earlier generation of the entry is dropped too.
		l.start()
		time.Sleep(10500 * time.Millisecond)
		w.Remove(&l.entry)
		l.start()
		time.Sleep(5 * time.Second)
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.replies) != 0 {
			t.Errorf("got replies %v to an earlier generation, want none", l.replies)
		}
	})
}

// One server never replies and one returns errors. Their leases lapse once each, and the
// lease on a healthy server survives for an hour.
func TestAFailingServerDoesNotAffectLeasesOnOthers(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() {
			s.reply = func(key string) (script.Reply, bool) {
				if shard(key) == "b" {
					return script.Reply{Err: errors.New("down")}, true
				}
				return renewed, shard(key) != "a"
			}
		})
		leases := map[string]*lease{}
		for _, key := range []string{"a", "b", "c"} { // unresponsive, failing, healthy
			leases[key] = &lease{w: w, key: key, term: 30 * time.Second}
			leases[key].start()
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		for key, lapses := range map[string]int{"a": 1, "b": 1, "c": 0} {
			if got := len(leases[key].lapsed); got != lapses {
				t.Errorf("server %s: got %d lapses, want %d", key, got, lapses)
			}
		}
	})
}

// 450 renewals for two servers are due together. They are sent in six calls, each for one
// server and with at most 100 renewals, beginning with a server's earliest deadline.
func TestCallsAreGroupedByServerAndBounded(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		for i := range 450 {
			l := &lease{w: w, key: string(rune('a'+i%2)) + fmt.Sprint(i), term: 30*time.Second - time.Duration(i)*time.Microsecond}
			l.start()
		}
		time.Sleep(11 * time.Second)
		s.change(func() {
			if len(s.calls) != 6 {
				t.Errorf("450 renewals for two servers: got %d calls, want 6", len(s.calls))
			}
			for _, keys := range s.calls {
				for _, key := range keys {
					if len(keys) > 100 || shard(key) != shard(keys[0]) {
						t.Errorf("got a call of %d keys with %s and %s, want at most 100 of one server", len(keys), keys[0], key)
					}
				}
			}
			if first := s.calls[0][0]; first != "b449" && first != "a448" {
				t.Errorf("got the first renewal for %s, want the earliest deadline", first)
			}
		})
	})
}

// After a process pause, the renewal and the deadline are both due. The deadline wins.
func TestALeasePastItsDeadlineLapsesWithoutARenewal(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		l := &lease{w: w, key: "k"}
		past := time.Now().Add(-time.Second)
		w.Put(&l.entry, l, Schedule{RenewAt: past.Add(-time.Minute), Deadline: past, Retry: time.Second})
		time.Sleep(time.Second)
		synctest.Wait()
		if len(l.renewals) != 0 || len(l.lapsed) != 1 {
			t.Errorf("got %d renewals and %d lapses, want 0 and 1", len(l.renewals), len(l.lapsed))
		}
	})
}

// Eight goroutines and the callbacks call the watchdog concurrently, for the race
// detector. No lease is scheduled after all have been removed.
func TestMethodsAreSafeForConcurrentUse(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() { s.delay = 3 * time.Millisecond })
		var group sync.WaitGroup
		for g := range 8 {
			group.Go(func() {
				leases := make([]lease, 20)
				for i := range leases {
					leases[i] = lease{w: w, key: fmt.Sprint(i), term: time.Duration(10+g+i) * time.Millisecond}
				}
				for round := range 300 {
					l := &leases[(round*7)%len(leases)]
					if (round+g)%3 == 0 {
						w.Remove(&l.entry)
					} else {
						l.start()
					}
					w.Len()
					time.Sleep(time.Duration(round%5) * time.Millisecond)
				}
				for i := range leases {
					w.Remove(&leases[i].entry)
				}
			})
		}
		group.Wait()
		if w.Len() != 0 {
			t.Errorf("Len: got %d, want 0", w.Len())
		}
	})
}
