package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
)

var (
	shortWait     = holdfast.WithWait(2 * time.Second) // as the reference advises for requests
	singleAttempt = holdfast.WithWait(0)

	withOwnNames = setup{interval: exportInterval, seriesLimit: seriesLimit}
	withGroups   = setup{interval: exportInterval, seriesLimit: seriesLimit, grouped: true}
)

// serve starts request(0), request(1) and so on at an interval, and waits for all of them.
func (p program) serve(period, interval time.Duration, request func(i int)) {
	var all sync.WaitGroup
	for i := range int(period / interval) {
		all.Go(func() { request(i) })
		time.Sleep(interval)
	}
	all.Wait()
}

// do holds lock for the given time, and reports whether it could.
func (p program) do(lock holdfast.Lock, work time.Duration, options ...holdfast.AcquireOption) bool {
	return lock.Do(p.Context(), func(context.Context) error { time.Sleep(work); return nil }, options...) == nil
}

// stock returns one of n locks that share a group.
func (p program) stock(i, n int) holdfast.Lock { return p.RLock(fmt.Sprint("lock:stock:", i%n)) }

// hang acquires lock and never releases it.
func (p program) hang(lock holdfast.Lock) {
	if _, err := lock.Lock(p.Context()); err != nil {
		p.Fatal(err)
	}
}

// lose acquires a lock and loses it immediately.
func (p program) lose(name string) {
	err := p.RLock(name).Do(p.Context(), func(context.Context) error { p.server.Del(name); return nil })
	if !errors.Is(err, holdfast.ErrLost) {
		p.Errorf("got %v, want ErrLost", err)
	}
}

// failRedis makes every command fail for three minutes, in which it tries the given number of
// lock:stock locks in turn.
func (p program) failRedis(names int) {
	p.server.SetError("NOPERM this user has no permissions")
	p.serve(3*time.Minute, 250*time.Millisecond, func(i int) { p.do(p.stock(i, names), 0, singleAttempt) })
}

// find returns the query with the given title.
func find(t *testing.T, queries []query, title string) string {
	t.Helper()
	for _, q := range queries {
		if q.title == title {
			return q.text
		}
	}
	t.Fatalf("got no query %q, want one", title)
	return ""
}

// forLock restricts a query's result to one lock_name, or to no name if that is empty.
func forLock(query, name string) string {
	return fmt.Sprintf(`(%s) and on (lock_name) label_replace(vector(1), "lock_name", %q, "", "")`, query, name)
}

// Each incident fires its alert before the workload ends, and the alert names the lock.
func TestEachIncidentFiresItsAlert(t *testing.T) {
	for incident, row := range map[string]struct {
		alert, lock string
		setup       setup
		workload    func(program)
	}{
		"one of ten grouped locks hangs, and waits are short": {"Timeouts", "lock:stock", withGroups, func(p program) {
			p.hang(p.stock(0, 10))
			p.serve(11*time.Minute, time.Second, func(i int) { p.do(p.stock(i, 10), 0, shortWait) })
		}},
		"a multi lock hangs, and deadlines end the waits": {"Timeouts", "lock:stock", withGroups, func(p program) {
			p.hang(p.MultiLock(p.stock(0, 10), p.RLock("lock:users:1")))
			p.serve(11*time.Minute, time.Second, func(i int) {
				ctx, cancel := context.WithTimeout(p.Context(), 100*time.Millisecond)
				defer cancel()
				_ = p.stock(i, 10).Do(ctx, func(context.Context) error { return nil })
			})
		}},
		"one of ten grouped locks hangs, and a call waits forever": {"Stuck", "lock:stock", withGroups, func(p program) {
			p.hang(p.stock(0, 10))
			go p.do(p.stock(0, 10), 0) // ends when the client is closed
			p.serve(12*time.Minute, 5*time.Second, func(i int) { p.do(p.stock(1+i%9, 10), 0) })
		}},
		"one of 100 grouped locks hangs": {"Held for too long", "lock:stock", withGroups, func(p program) {
			p.hang(p.stock(0, 100))
			p.serve(62*time.Minute, 10*time.Second, func(i int) { p.do(p.stock(i, 100), 0, shortWait) })
		}},
		"the first hold of a name is lost": {"Lost holds", "lock:orders:42", withOwnNames, func(p program) {
			time.Sleep(90 * time.Second)
			p.lose("lock:orders:42")
			time.Sleep(time.Minute)
		}},
		"a quorum server fails at the only use of its lock": {"Failing quorum server", "", withOwnNames, func(p program) {
			time.Sleep(90 * time.Second)
			p.useQuorum("NOAUTH Authentication required.")
		}},
		"Redis fails after 1,000 names were free and busy": {"Redis errors", "", withOwnNames, func(p program) {
			for i := range 1000 {
				p.hang(p.stock(i, 1000))
				p.do(p.stock(i, 1000), 0, singleAttempt)
			}
			p.failRedis(1000)
		}},
		"Redis fails, and no name is used twice": {"Redis errors", "", withOwnNames, func(p program) { p.failRedis(1000) }},
		"Redis fails, and the SDK has run out of series": {"Redis errors", "", setup{interval: exportInterval, seriesLimit: 10}, func(p program) {
			p.serve(time.Minute, time.Second, func(i int) { p.do(p.stock(i, 60), 0) })
			p.failRedis(1)
		}},
	} {
		t.Run(incident, func(t *testing.T) {
			alert := find(t, alerts(t), row.alert)
			at := record(t, row.setup, row.workload).minutesWithData(t, forLock(alert, row.lock))
			if len(at) == 0 {
				t.Fatalf("got no alert for %q, want one:\n%s", row.lock, alert)
			}
			t.Logf("%s fires after %v", row.alert, at[0])
		})
	}
}

// The series of a new name already has the value 1 in its first sample.
func TestTheLossOfAFirstHoldIsShownAndItsAlertEnds(t *testing.T) {
	r := record(t, withOwnNames, func(p program) {
		time.Sleep(90 * time.Second)
		p.lose("lock:orders:42")
		time.Sleep(80 * time.Minute)
	})
	if at := r.minutesWithData(t, find(t, alerts(t), "Lost holds")); len(at) != 10 {
		t.Errorf("got the alert at %v, want it for ten minutes", at)
	}
	for _, q := range panels(t) {
		if strings.HasPrefix(q.title, "Lost holds") && len(r.minutesWithData(t, "("+q.text+") == 1")) == 0 {
			t.Errorf("%s: got no loss, want one:\n%s", q.title, q.text)
		}
	}
}

// The name's series has the value 1 both before and after the restart.
func TestTheSameLossAfterARestartFiresTheAlertAgain(t *testing.T) {
	const uptime = 20 * time.Minute
	r := record(t, withOwnNames, func(p program) {
		time.Sleep(90 * time.Second)
		p.lose("lock:orders:42")
		time.Sleep(uptime - 3*time.Minute)
	})
	for _, s := range r.series {
		for _, sample := range slices.Clone(s.Floats) {
			sample.T += uptime.Milliseconds()
			s.Floats = append(s.Floats, sample)
		}
	}
	r.start, r.end = r.start.Add(uptime), r.end.Add(uptime)
	if len(r.minutesWithData(t, find(t, alerts(t), "Lost holds"))) == 0 {
		t.Error("got no alert after the restart, want one")
	}
}

func TestAHealthyServiceFiresNoAlert(t *testing.T) {
	for service, workload := range map[string]func(program){
		"contended locks with a few timeouts": func(p program) {
			var calls, timeouts int
			var mu sync.Mutex
			p.serve(30*time.Minute, time.Second, func(i int) {
				random := rand.New(rand.NewPCG(1, uint64(i)))
				ok := p.do(p.stock(random.Int(), 2), time.Duration(random.Int64N(int64(1900*time.Millisecond))), holdfast.WithWait(time.Second))
				mu.Lock()
				defer mu.Unlock()
				if calls++; !ok {
					timeouts++
				}
			})
			if p.Logf("%d of %d calls timed out", timeouts, calls); timeouts < calls/100 {
				p.Error("want at least 1%")
			}
		},
		"a burst that overloads a lock for three minutes": func(p program) {
			p.serve(3*time.Minute, time.Second, func(int) { p.do(p.stock(0, 1), 3*time.Second, shortWait) })
			time.Sleep(10 * time.Minute)
		},
		"three instances try a job every minute": func(p program) {
			for _, job := range []holdfast.Lock{
				p.RLock("lock:job:1"), p.FairLock("lock:job:2"), p.MultiLock(p.RLock("lock:job:3"), p.RLock("lock:job:4")),
			} {
				p.serve(15*time.Minute, time.Minute, func(int) {
					p.serve(3*time.Second, time.Second, func(int) { p.do(job, 20*time.Second, singleAttempt) })
				})
			}
		},
		"a standby tries the leader's lock every five seconds": func(p program) {
			p.serve(40*time.Minute, 5*time.Second, func(i int) {
				work := time.Duration(0)
				if i == 0 {
					work = 40 * time.Minute
				}
				p.do(p.RLock("lock:leader"), work, singleAttempt)
			})
		},
		"standbys in Lead come and go": func(p program) {
			p.serve(70*time.Minute, time.Minute, func(i int) {
				term := 90 * time.Second
				if i < 2 {
					term = 70 * time.Minute
				}
				ctx, cancel := context.WithTimeout(p.Context(), term)
				defer cancel()
				_ = holdfast.Lead(ctx, p.RLock("lock:leader"), func(ctx context.Context, _ holdfast.Hold) error { <-ctx.Done(); return nil })
			})
		},
		"jobs of half an hour overlap in one group": func(p program) {
			p.serve(time.Hour, 10*time.Minute, func(i int) { p.do(p.stock(i, 10), 30*time.Minute) })
		},
	} {
		t.Run(service, func(t *testing.T) {
			for _, s := range []setup{withOwnNames, withGroups, {interval: scrapeInterval, seriesLimit: seriesLimit, grouped: true}} {
				r := record(t, s, workload)
				for _, q := range alerts(t) {
					if at := r.minutesWithData(t, q.text); len(at) > 0 {
						t.Errorf("%+v: got %q at %v, want no alert", s, q.title, at)
					}
				}
			}
		})
	}
}
