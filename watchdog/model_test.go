package watchdog

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A model states the watchdog's guarantees without a heap or a goroutine. It tracks the
// leases, and records a violation for each callback that is early, late or missing.
type model struct {
	w      *Watchdog
	leases []*modelLease
	calls  []*modelCall // unanswered calls

	mu         sync.Mutex
	violations []string
}

type modelLease struct {
	m     *model
	key   string
	entry Entry

	// guarded by m.mu
	scheduled  bool
	generation int
	latest     *modelCall // the call with this generation's latest renewal
	schedule   Schedule
	from, by   time.Time // the earliest and latest time of the next renewal; zero: none
	outcome    string    // what Renewed does
	replies    int       // the number of Renewed calls
}

type modelCall struct {
	m           *model
	leases      []*modelLease
	generations []int
	queued      bool // guarded by m.mu
	onReply     func([]script.Reply, time.Time)
	sent        time.Time
}

// require records a violation unless ok. m.mu must be held.
func (m *model) require(ok bool, text string) {
	if !ok {
		m.violations = append(m.violations, text)
	}
}

func (m *model) shard(key string) string { return key[:1] }

// put reschedules a lease, in the model first.
func (l *modelLease) put(s Schedule) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if !l.scheduled {
		l.scheduled, l.latest = true, nil
		l.generation++
	}
	l.schedule, l.by, l.from = s, s.RenewAt, s.RenewAt
	if !s.RenewAt.IsZero() {
		l.from = s.RenewAt.Add(-min(maxSlack, max(0, s.Deadline.Sub(s.RenewAt)/100)))
	}
	l.m.w.Put(&l.entry, l, s)
}

func (l *modelLease) remove() {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	l.scheduled = false
	l.m.w.Remove(&l.entry)
}

func (l *modelLease) Renewal() script.Op {
	m, now := l.m, time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.require(l.scheduled, "renewed although not scheduled")
	m.require(now.Before(l.schedule.Deadline), "renewed after its deadline")
	m.require(!l.from.IsZero() && !now.Before(l.from), "renewed too early")
	m.require(l.latest == nil || !l.latest.queued, "retried while the previous send is still queued")
	l.by = now.Add(l.schedule.Retry)
	l.from = l.by.Add(-maxSlack)
	return script.Op{Keys: []string{l.key}}
}

func (l *modelLease) Renewed(_ script.Reply, _ time.Time) {
	l.m.mu.Lock()
	l.replies++
	outcome, s := l.outcome, l.schedule
	l.m.mu.Unlock()
	now := time.Now()
	switch outcome {
	case "renewed":
		if !s.RenewAt.IsZero() {
			s.RenewAt = now.Add(time.Second)
		}
		s.Deadline = now.Add(3 * time.Second)
		l.put(s)
	case "gone":
		l.remove()
	}
}

func (l *modelLease) Lapsed() {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	l.m.require(l.scheduled, "lapsed although not scheduled")
	l.m.require(time.Now().Equal(l.schedule.Deadline), "lapsed at a time other than its deadline")
	l.scheduled = false
}

func (m *model) send(ops []script.Op, onReply func([]script.Reply, time.Time)) func(time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &modelCall{m: m, queued: true, onReply: onReply, sent: time.Now()}
	m.require(len(ops) > 0 && len(ops) <= maxCallCost, "a call with fewer than 1 or more than 100 operations")
	for _, op := range ops {
		i := slices.IndexFunc(m.leases, func(l *modelLease) bool { return l.key == op.Keys[0] })
		l := m.leases[i]
		m.require(m.shard(l.key) == m.shard(ops[0].Keys[0]), "a call to two servers")
		c.leases, c.generations = append(c.leases, l), append(c.generations, l.generation)
		l.latest = c
	}
	m.calls = append(m.calls, c)
	return func(time.Duration) bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return c.queued
	}
}

// dequeue marks the call as sent, so that a retry may follow. A retry that was already
// due has been skipped, and the next one follows within the retry interval.
func (c *modelCall) dequeue() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	if !c.queued {
		return
	}
	c.queued = false
	now := time.Now()
	for _, l := range c.leases {
		if l.latest == c && !l.from.IsZero() && !now.Before(l.from) {
			l.from, l.by = now, now.Add(l.schedule.Retry)
		}
	}
}

// respond replies to the call, and checks that only leases of the same generation receive
// the reply.
func (c *modelCall) respond(t *rapid.T, outcome string) {
	c.dequeue()
	m := c.m
	results := make([]script.Reply, len(c.leases))
	want := map[*modelLease]int{}
	m.mu.Lock()
	m.calls = slices.DeleteFunc(m.calls, func(other *modelCall) bool { return other == c })
	for i, l := range c.leases {
		results[i] = renewed
		if outcome == "unknown" {
			results[i] = script.Reply{Err: errors.New("EOF")}
		}
		l.outcome = outcome
		want[l] = l.replies
		if l.scheduled && l.generation == c.generations[i] {
			want[l]++
		}
	}
	m.mu.Unlock()
	go c.onReply(results, c.sent)
	synctest.Wait()
	for l, replies := range want {
		if l.replies != replies {
			t.Fatalf("%s: got %d replies, want %d", l.key, l.replies, replies)
		}
	}
}

// check verifies the guarantees once all goroutines are idle.
func (m *model) check(t *rapid.T) {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	now, scheduled := time.Now(), 0
	for _, l := range m.leases {
		if !l.scheduled {
			continue
		}
		scheduled++
		queued := l.latest != nil && l.latest.queued
		if !now.Before(l.schedule.Deadline) {
			t.Fatalf("%s: got no lapse %v after its deadline, want one", l.key, now.Sub(l.schedule.Deadline))
		}
		if !l.by.IsZero() && !queued && now.After(l.by) {
			t.Fatalf("%s: got no renewal %v after it was due, want one", l.key, now.Sub(l.by))
		}
	}
	if len(m.violations) > 0 {
		t.Fatalf("got the violations %v, want none", m.violations)
	}
	if got := m.w.Len(); got != scheduled {
		t.Fatalf("Len: got %d, want %d", got, scheduled)
	}
}

// drawSchedule draws a schedule, whose renewal may be in the past.
func drawSchedule(t *rapid.T) Schedule {
	ms := func(from, to int, name string) time.Duration {
		return time.Duration(rapid.IntRange(from, to).Draw(t, name)) * time.Millisecond
	}
	now := time.Now()
	s := Schedule{Retry: ms(10, 400, "retry"), Deadline: now.Add(ms(1, 4000, "deadline"))}
	if rapid.IntRange(0, 4).Draw(t, "renews") > 0 {
		s.RenewAt = now.Add(ms(-5, 2000, "renewal"))
	}
	return s
}

// Random sequences of Put, Remove, sends, replies and pauses are checked against the
// model. Renewals are on time and not retried while queued, lapses come exactly at the
// deadline, and a removed lease gets no reply. Each call goes to one server and has a
// bounded size, and Len counts the scheduled leases.
func TestRandomEventsNeverCauseAnEarlyLateOrMissingCallback(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &model{}
			m.w = New(m.send, m.shard)
			defer m.w.Close()
			for _, key := range []string{"a1", "a2", "a3", "b1", "b2"} {
				m.leases = append(m.leases, &modelLease{m: m, key: key})
			}
			lease := func(t *rapid.T) *modelLease {
				// Draw an index: rapid prints what it draws, and printing a lease would
				// be a data race.
				return m.leases[rapid.IntRange(0, len(m.leases)-1).Draw(t, "lease")]
			}
			pending := func(t *rapid.T) *modelCall {
				m.mu.Lock()
				defer m.mu.Unlock()
				if len(m.calls) == 0 {
					t.Skip("no call is pending")
				}
				return m.calls[rapid.IntRange(0, len(m.calls)-1).Draw(t, "call")]
			}
			t.Repeat(map[string]func(*rapid.T){
				"put":     func(t *rapid.T) { lease(t).put(drawSchedule(t)) },
				"remove":  func(t *rapid.T) { lease(t).remove() },
				"dequeue": func(t *rapid.T) { pending(t).dequeue() },
				"reply": func(t *rapid.T) {
					pending(t).respond(t, rapid.SampledFrom([]string{"renewed", "gone", "unknown"}).Draw(t, "reply"))
				},
				"wait": func(t *rapid.T) {
					time.Sleep(time.Duration(rapid.IntRange(1, 1500).Draw(t, "ms")) * time.Millisecond)
				},
				"": m.check,
			})
		})
	})
}
