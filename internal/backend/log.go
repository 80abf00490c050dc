package backend

import (
	"sync"
	"time"
)

// Warn logs a warning with the prefix "holdfast: ".
func (b *Backend) Warn(msg string, args ...any) { b.Logger.Warn("holdfast: "+msg, args...) }

// LogRenewalFailure logs that a lock's lease could not be renewed. It is rate-limited.
func (b *Backend) LogRenewalFailure(lock string, err error) {
	b.throttles.renewalFailed.log(b, "lease renewal failed", "lock", lock, "error", err)
}

// LogLost logs that a hold was lost. It is rate-limited.
func (b *Backend) LogLost(lock, owner string) {
	b.throttles.lost.log(b, "hold lost", "lock", lock, "owner", owner)
}

// LogWaitFailure logs that the tries of a waiting call are failing. It is rate-limited.
func (b *Backend) LogWaitFailure(lock string, err error) {
	b.throttles.waitFailed.log(b, "Redis is unavailable; waiting calls keep retrying", "lock", lock, "error", err)
}

// A logThrottle rate-limits a warning that 100,000 locks may trigger at the same time. It
// logs the first occurrence immediately, and then at most one per logInterval. That one
// is the latest occurrence, and its "skipped" attribute counts those that were dropped.
type logThrottle struct {
	mu       sync.Mutex
	next     time.Time  // the earliest time for the next warning
	deferred *logRecord // the latest record that arrived too early, or nil
	timer    *time.Timer
	closed   bool
	writing  sync.WaitGroup // held from deferring a record until it is logged
}

// A logRecord is a warning that is deferred until the interval has passed.
type logRecord struct {
	msg     string
	args    []any
	skipped int // earlier records that this one replaced
}

const logInterval = 5 * time.Second

func (s *logThrottle) log(b *Backend, msg string, args ...any) {
	s.mu.Lock()
	now := time.Now()
	if s.deferred == nil && !now.Before(s.next) {
		s.next = now.Add(logInterval)
		s.mu.Unlock()
		b.Warn(msg, args...) // outside the mutex, because the logger may be slow
		return
	}
	defer s.mu.Unlock()
	switch {
	case s.deferred != nil:
		s.deferred = &logRecord{msg, args, s.deferred.skipped + 1}
	case !s.closed:
		s.deferred = &logRecord{msg: msg, args: args}
		s.writing.Add(1)
		// close stops the timer.
		s.timer = time.AfterFunc(s.next.Sub(now), func() { s.flush(b) })
	}
}

func (s *logThrottle) flush(b *Backend) {
	defer s.writing.Done()
	s.mu.Lock()
	l := s.deferred
	s.deferred, s.next = nil, time.Now().Add(logInterval)
	s.mu.Unlock()
	if l.skipped > 0 {
		l.args = append(l.args, "skipped", l.skipped)
	}
	b.Warn(l.msg, l.args...)
}

// close logs the deferred record if flush is set, and otherwise drops it. It also waits
// for a record that the timer is already logging.
func (s *logThrottle) close(b *Backend, flush bool) {
	s.mu.Lock()
	s.closed = true
	pending := s.timer != nil && s.timer.Stop()
	s.mu.Unlock()
	switch {
	case pending && flush:
		s.flush(b)
	case pending:
		s.writing.Done()
	}
	s.writing.Wait()
}
