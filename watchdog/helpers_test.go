package watchdog

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A funcLease calls its functions, if they are set.
type funcLease struct {
	entry   Entry
	renewal func()
	renewed func()
	lapsed  func()
}

func (l *funcLease) Renewal() script.Op {
	callIfSet(l.renewal)
	return script.Op{Keys: []string{"k"}}
}
func (l *funcLease) Renewed(script.Reply, time.Time) { callIfSet(l.renewed) }
func (l *funcLease) Lapsed()                         { callIfSet(l.lapsed) }

func callIfSet(f func()) {
	if f != nil {
		f()
	}
}

// renewInOneSecond returns a schedule with a renewal after a second and a deadline after
// an hour.
func renewInOneSecond(now time.Time) Schedule {
	return Schedule{RenewAt: now.Add(time.Second), Retry: time.Second, Deadline: now.Add(time.Hour)}
}

// A lease reschedules itself after each confirmed renewal, as a real owner does, and
// records its callbacks.
type lease struct {
	w     *Watchdog
	key   string
	term  time.Duration
	entry Entry

	mu       sync.Mutex
	deadline time.Time
	renewals []time.Time // when each renewal or retry was sent
	replies  []string
	lapsed   []time.Time
}

func (l *lease) Renewal() script.Op {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewals = append(l.renewals, time.Now())
	return script.Op{Keys: []string{l.key}}
}

func (l *lease) Renewed(reply script.Reply, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case reply.Err != nil:
		l.replies = append(l.replies, "unknown")
	case reply.Values[0] == "gone":
		l.replies = append(l.replies, "gone")
		l.w.Remove(&l.entry)
	default:
		l.replies = append(l.replies, "renewed")
		l.put(sent)
	}
}

func (l *lease) Lapsed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lapsed = append(l.lapsed, time.Now())
}

// put schedules the lease as if a renewal sent at that time had been confirmed. l.mu must
// be held.
func (l *lease) put(sent time.Time) {
	l.deadline = sent.Add(l.term)
	l.w.Put(&l.entry, l, Schedule{RenewAt: sent.Add(l.term / 3), Retry: l.term / 30, Deadline: l.deadline})
}

func (l *lease) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.put(time.Now())
}

// A fakeServer records calls, and replies to them after a delay or never.
type fakeServer struct {
	mu     sync.Mutex
	calls  [][]string // the keys of each call
	delay  time.Duration
	reply  func(key string) (script.Reply, bool) // false: the whole call is unanswered
	queued bool
}

var renewed = script.Reply{Values: []any{"renewed"}}

func (s *fakeServer) send(ops []script.Op, onReply func([]script.Reply, time.Time)) func(time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []string
	replies := make([]script.Reply, len(ops))
	ok := true
	for i, op := range ops {
		keys = append(keys, op.Keys[0])
		replies[i] = renewed
		if s.reply != nil {
			var responds bool
			replies[i], responds = s.reply(op.Keys[0])
			ok = ok && responds
		}
	}
	s.calls = append(s.calls, keys)
	if ok {
		sent := time.Now()
		time.AfterFunc(s.delay, func() { onReply(replies, sent) })
	}
	return func(time.Duration) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.queued
	}
}

func (s *fakeServer) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// shard groups keys by their first letter.
func shard(key string) string { return key[:1] }

// withWatchdog runs test with a watchdog and a fake server, in virtual time.
func withWatchdog(t *testing.T, test func(t *testing.T, s *fakeServer, w *Watchdog)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{delay: time.Millisecond}
		w := New(s.send, shard)
		defer w.Close()
		test(t, s, w)
	})
}
