package progress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// requestScenario returns a scenario of requests that end after a second, by cancellation or by
// their deadline. That also stops their work.
func requestScenario(k kind, load float64, cancels bool) scenario {
	s := scenario{
		kind: k, sizes: k.sizes, holders: 1, clients: 3, roundTrip: time.Millisecond, turns: 200,
		load: load, hold: 50 * time.Millisecond, wait: time.Second, deadline: true, lease: 10 * time.Second, renewed: true,
		application: application{cancels: cancels, stopsWork: true},
	}
	if k.counted {
		s.sizes, s.holders, s.hold = 1, 3, 3*s.hold
	}
	return s
}

// drawRequests returns the calls of such a scenario, which all have the same timeout.
func (s scenario) drawRequests() []*call {
	calls := s.drawCalls(1)
	for _, c := range calls {
		c.cancelAfter = s.wait
	}
	return calls
}

// completed returns how many calls acquired during p and finished their work.
func (r *run) completed(p period) (n int) {
	for _, c := range r.served() {
		if !c.abandoned && p.contains(c.waited.to) {
			n++
		}
	}
	return n
}

// completedByPolling is completed for a model of a lock such as redislock, whose callers
// try every 100 ms. Its turns take one round trip besides the work.
func (r *run) completedByPolling(p period) (n int) {
	type attempt struct {
		at   time.Duration
		call *call
	}
	var attempts []attempt
	for _, c := range r.calls {
		for at := c.at; at < c.at+c.cancelAfter; at += 100 * time.Millisecond {
			attempts = append(attempts, attempt{at, c})
		}
	}
	slices.SortFunc(attempts, func(a, b attempt) int { return cmp.Compare(a.at, b.at) })
	freeAt, served := make([]time.Duration, r.holders), map[*call]bool{}
	for _, a := range attempts {
		if slices.Sort(freeAt); a.at < freeAt[0] || served[a.call] {
			continue
		}
		done, timeout := a.at+r.roundTrip+a.call.work, a.call.at+a.call.cancelAfter
		if freeAt[0], served[a.call] = min(done, timeout), true; done < timeout && p.contains(a.at) {
			n++
		}
	}
	return n
}

// Without -seeds, only a plain lock, a semaphore and a multi lock run, each at one load.
func TestAnOverloadedLockCompletesAsManyRequestsAsPolling(t *testing.T) {
	redistest.QuickRows(t, "plain.*")
	t.Parallel()
	quick := []string{"plain, 5, true", "semaphore, 2, false", "multi, 5, false"}
	for _, k := range slices.Concat(kinds, groupKinds) {
		for i, load := range []float64{1.2, 2, 5, 20, 1.2, 2, 5, 20} {
			s := requestScenario(k, load, i < 4)
			name := fmt.Sprintf("%s, %v, %t", k.name, load, s.cancels)
			if strings.Contains(k.name, "fair") || *seeds == 0 && !slices.Contains(quick, name) {
				continue
			}
			redistest.RunVirtual(t, name, func(t *testing.T) {
				s.turns = max(200, int(1000/load))
				r := playCalls(t, s, 1, s.drawRequests())
				got, polling := r.completed(r.measured[0]), r.completedByPolling(r.measured[0])
				if t.Logf("%.2f of polling", float64(got)/float64(polling)); got*10 < polling*9 {
					t.Errorf("got %d completed requests, want 90%% of %d", got, polling)
				}
				for _, c := range r.calls {
					if c.err != nil && c.waited.length() < s.wait {
						t.Fatalf("got %v after %v, want no failure before %v", c.err, c.waited.length(), s.wait)
					}
				}
			})
		}
	}
}

// In these services, a wasted turn is hard to recognize. In the order of arrival, they complete
// hardly any request.
func TestWastedTurnsAreRecognized(t *testing.T) {
	redistest.QuickRows(t, ".*cancel.*|.*context")
	t.Parallel()
	for name, change := range map[string]func(*scenario){
		"every attempt is canceled": func(s *scenario) { s.clients, s.load, s.roundTrip = 1, 20, 40*time.Millisecond },
		"callers also cancel":       func(s *scenario) { s.cancelAt = beforeUnlock },
		"Lock gets a child context": func(s *scenario) { s.cancels, s.cancelAt = false, afterLock },
		"quorum":                    func(s *scenario) { s.kind = groupKinds[4] },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := requestScenario(kinds[0], 5, true)
			s.turns = 60
			change(&s)
			r := playCalls(t, s, 1, s.drawRequests())
			got := r.completed(r.measured[0])
			if t.Logf("%d completed", got); got < s.turns*2/3 {
				t.Errorf("got %d completed requests, want two thirds of %d", got, s.turns)
			}
		})
	}
}

// Some patient callers share their clients with the requests, and some have their own.
func TestPatientCallersAreServedWhileRequestsTimeOut(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "plain", func(t *testing.T) {
		s := requestScenario(kinds[0], 3, true)
		calls := s.drawRequests()
		s.clients++
		for i := 0; i < len(calls); i += 15 {
			calls[i].cancelAfter, calls[i].client = time.Minute, i%s.clients
		}
		r := playCalls(t, s, 1, calls)
		for _, c := range calls {
			if c.cancelAfter > s.wait && (c.err != nil || c.waited.length() > 2*s.wait) {
				t.Errorf("got %v after %v, want the lock within twice the others' timeout", c.err, c.waited.length())
			}
		}
		if got, polling := r.completed(r.measured[0]), r.completedByPolling(r.measured[0]); got*10 < polling*9 {
			t.Errorf("got %d completed requests, want 90%% of %d", got, polling)
		}
	})
}

// Each caller cancels its context as soon as it has the lock. In a standing queue, all callers
// do so at the same age, as if that were their timeout.
func TestCallersStayInOrderUnlessRequestsTimeOut(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name         string
		wait         time.Duration
		callsPerHold time.Duration
		firstHold    time.Duration // in addition to the usual hold
	}{
		{"all acquire", time.Minute, 3, 0},
		{"waits expire", time.Second, 3, 0},
		{"a standing queue", time.Minute, 1, 2 * time.Second},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			r := &run{T: t, scenario: requestScenario(kinds[0], 1, false)}
			r.startServers(1)
			r.start = time.Now()
			var latest atomic.Int64
			for i := range int64(100) {
				r.at(time.Duration(i)*r.hold/row.callsPerHold, func() {
					ctx, cancel := context.WithTimeout(t.Context(), 2*row.wait)
					h, err := r.fleet[0][0].RLock("orders").Lock(ctx, holdfast.WithWait(row.wait))
					if cancel(); err != nil { // this context does not limit the work
						return
					}
					if previous := latest.Swap(i); previous > i {
						t.Errorf("got call %d after call %d, want the order of arrival", i, previous)
					}
					if i == 0 {
						time.Sleep(row.firstHold)
					}
					time.Sleep(r.hold)
					r.mustSucceed("Unlock", h.Unlock(t.Context()))
				})
			}
			if r.pending.Wait(); latest.Load() < 90 {
				t.Errorf("got call %d as the last to acquire, want one of the last ten", latest.Load())
			}
		})
	}
}

// In order, each call takes 70% of its timeout. If passing over the oldest ones continued
// for as long as they time out, it would never end.
func TestAWorkerPoolRecoversFromTimeouts(t *testing.T) {
	t.Parallel()
	for _, clients := range []int{1, 3} {
		redistest.RunVirtual(t, fmt.Sprint(clients, " clients"), func(t *testing.T) {
			r := &run{T: t, scenario: requestScenario(kinds[0], 1, false)}
			r.clients = clients
			r.startServers(1)
			r.start = time.Now()
			r.at(time.Second, func() { r.makeCall(&call{work: time.Second}) })
			r.stopsWork = false
			lastFailures := make([]time.Duration, 14)
			for i := range lastFailures {
				r.pending.Go(func() {
					for r.now() < 12*time.Second {
						c := &call{client: i % clients, work: r.hold}
						if r.makeCall(c); c.err != nil {
							lastFailures[i] = r.now()
						}
					}
				})
			}
			r.pending.Wait()
			if got := slices.Max(lastFailures); got == 0 || got > 8*time.Second {
				t.Errorf("got the last timeout at %v, want it within 5 s after the long hold", got)
			}
		})
	}
}
