package watchdog

import (
	"testing"
	"time"
)

// A rollback may finish, and remove its entry, after the client has been closed. Remove
// must not panic then, and Len stays 0.
func TestRemoveIsSafeAfterClose(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		leases := make([]lease, 3)
		for i := range leases {
			leases[i] = lease{w: w, key: "k", term: 30 * time.Second}
			leases[i].start()
		}
		w.Close()
		for i := range leases {
			w.Remove(&leases[i].entry)
		}
		if w.Len() != 0 {
			t.Errorf("Len: got %d, want 0", w.Len())
		}
	})
}

// Ten renewals or lapses are due. Close waits for the first callback and skips the
// others.
func TestCloseWaitsOnlyForTheRunningCallback(t *testing.T) {
	for _, s := range []Schedule{{RenewAt: time.Unix(1, 0), Deadline: time.Now().AddDate(50, 0, 0)}, {Deadline: time.Unix(1, 0)}} {
		withWatchdog(t, func(t *testing.T, _ *fakeServer, w *Watchdog) {
			leases := make([]funcLease, 10)
			calls, ended := 0, 0
			first := make(chan struct{}, 10)
			for i := range leases {
				leases[i].renewal = func() { calls++; first <- struct{}{}; time.Sleep(time.Second); ended++ }
				leases[i].lapsed = leases[i].renewal
				w.Put(&leases[i].entry, &leases[i], s)
			}
			<-first
			w.Close()
			if calls != 1 || ended != 1 {
				t.Errorf("got %d calls, %d of them ended when Close returned, want 1 and 1", calls, ended)
			}
		})
	}
}

func TestRepliesAfterCloseAreDropped(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		s.change(func() { s.delay = time.Second })
		l := &funcLease{renewed: func() { t.Error("got a reply after Close, want none") }}
		w.Put(&l.entry, l, renewInOneSecond(time.Now()))
		time.Sleep(1500 * time.Millisecond)
		w.Close()
		time.Sleep(time.Minute)
	})
}

// After Close, which may be called twice, a lease is neither renewed nor reported as
// lapsed, and Put does not schedule it again.
func TestCloseStopsAllCallbacksAndIgnoresLaterPuts(t *testing.T) {
	withWatchdog(t, func(t *testing.T, s *fakeServer, w *Watchdog) {
		l := &lease{w: w, key: "k", term: 30 * time.Second}
		l.start()
		w.Close()
		w.Close()
		l.start()
		time.Sleep(time.Hour)
		if len(l.renewals) != 0 || len(l.lapsed) != 0 || w.Len() != 0 {
			t.Errorf("after Close: got %d renewals, %d lapses and Len %d, want 0 for each", len(l.renewals), len(l.lapsed), w.Len())
		}
	})
}
