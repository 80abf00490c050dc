package backend

import (
	"sync"
	"time"
)

// Log writes a line of the log.
func (b *Backend) Warn(msg string, args ...any) { b.Logger.Warn("holdfast: "+msg, args...) }

// LogUnanswered logs that the renewals of a lock get no answer.
func (b *Backend) LogRenewalFailure(lock string, err error) {
	b.seldom.unanswered.log(b, "lease renewal failed", "lock", lock, "error", err)
}

// LogLost logs that a hold was lost.
func (b *Backend) LogLost(lock, owner string) {
	b.seldom.lost.log(b, "hold lost", "lock", lock, "owner", owner)
}

// LogWaiting logs that a waiting call gets no answer.
func (b *Backend) LogWaitFailure(lock string, err error) {
	b.seldom.waiting.log(b, "Redis is unavailable; waiting calls keep retrying", "lock", lock, "error", err)
}

// seldom is a line of the log that may be due for 100,000 locks at once. It is written at
// once, and then at most once in a while: of those that came meanwhile the last one, which
// tells how many others there were.
type seldom struct {
	mu      sync.Mutex
	next    time.Time // none is written before
	late    *late     // the last one that came too soon; nil: none has
	timer   *time.Timer
	closed  bool
	writing sync.WaitGroup // a late one, from when the first came until it is written
}

// A late line is written when it is time for the next one.
type late struct {
	msg    string
	args   []any
	others int // that came before it
}

const inAWhile = 5 * time.Second

func (s *seldom) log(b *Backend, msg string, args ...any) {
	s.mu.Lock()
	now := time.Now()
	if s.late == nil && !now.Before(s.next) {
		s.next = now.Add(inAWhile)
		s.mu.Unlock()
		b.Warn(msg, args...) // under no mutex: a logger may take its time
		return
	}
	defer s.mu.Unlock()
	switch {
	case s.late != nil:
		s.late = &late{msg, args, s.late.others + 1}
	case !s.closed:
		s.late = &late{msg: msg, args: args}
		s.writing.Add(1)
		s.timer = time.AfterFunc(s.next.Sub(now), func() { s.write(b) }) // ended by close
	}
}

func (s *seldom) write(b *Backend) {
	defer s.writing.Done()
	s.mu.Lock()
	l := s.late
	s.late, s.next = nil, time.Now().Add(inAWhile)
	s.mu.Unlock()
	if l.others > 0 {
		l.args = append(l.args, "skipped", l.others)
	}
	b.Warn(l.msg, l.args...)
}

// close writes what is late, or drops it if it is no news any more, and returns when that is done.
func (s *seldom) close(b *Backend, news bool) {
	s.mu.Lock()
	s.closed = true
	due := s.timer != nil && s.timer.Stop()
	s.mu.Unlock()
	switch {
	case due && news:
		s.write(b)
	case due:
		s.writing.Done()
	}
	s.writing.Wait()
}
