package backend

import (
	"context"
	"sync"
	"time"
)

// Warn logs a warning with the prefix "holdfast: ". It does not wait for the application's
// logger; see package relay.
func (b *Backend) Warn(msg string, args ...any) { b.warnContext(context.Background(), msg, args...) }

func (b *Backend) warnContext(ctx context.Context, msg string, args ...any) {
	b.Logger.WarnContext(ctx, "holdfast: "+msg, args...)
}

// inform is Warn for the level INFO.
func (b *Backend) inform(msg string, args ...any) { b.Logger.Info("holdfast: "+msg, args...) }

// LogRenewalFailure logs that a lock's lease could not be renewed. It is rate-limited.
func (b *Backend) LogRenewalFailure(lock string, err error) {
	b.throttles.renewalFailed.log(b, "lease renewal failed", "lock", lock, "error", err)
}

// LogReleaseFailure logs that Redis refused or did not confirm a lock's release. It is
// rate-limited.
func (b *Backend) LogReleaseFailure(lock string, err error) {
	b.throttles.releaseFailed.log(b, "release not confirmed; retrying in the background", "lock", lock, "error", err)
}

// LogLost logs that a hold is lost. The handler gets ctx, which must not be the application's.
// It is rate-limited.
func (b *Backend) LogLost(ctx context.Context, args ...any) {
	b.throttles.lost.logContext(ctx, b, "hold lost", args...)
}

// LogMemberLost logs that a quorum hold has lost a member, but still has a majority. It is
// rate-limited.
func (b *Backend) LogMemberLost(args ...any) {
	b.throttles.memberLost.log(b, "quorum member lost", args...)
}

// LogObserverRefusal logs that Redis refuses the reads of an observation that has worked.
// It is rate-limited.
func (b *Backend) LogObserverRefusal(lock string, err error) {
	b.throttles.readRefused.log(b, "Redis refused a read; observers keep retrying", "lock", lock, "error", err)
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
	ctx     context.Context
	msg     string
	args    []any
	skipped int // earlier records that this one replaced
}

const logInterval = 5 * time.Second

func (t *logThrottle) log(b *Backend, msg string, args ...any) {
	t.logContext(context.Background(), b, msg, args...)
}

func (t *logThrottle) logContext(ctx context.Context, b *Backend, msg string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch now := time.Now(); {
	case t.deferred == nil && !now.Before(t.next):
		t.next = now.Add(logInterval)
		b.warnContext(ctx, msg, args...)
	case t.deferred != nil:
		t.deferred = &logRecord{ctx, msg, args, t.deferred.skipped + 1}
	case !t.closed:
		t.deferred = &logRecord{ctx: ctx, msg: msg, args: args}
		t.writing.Add(1)
		// close stops the timer.
		t.timer = time.AfterFunc(t.next.Sub(now), func() { t.flush(b) })
	}
}

func (t *logThrottle) flush(b *Backend) {
	defer t.writing.Done()
	t.mu.Lock()
	record := t.deferred
	t.deferred, t.next = nil, time.Now().Add(logInterval)
	t.mu.Unlock()
	if record.skipped > 0 {
		record.args = append(record.args, "skipped", record.skipped)
	}
	b.warnContext(record.ctx, record.msg, record.args...)
}

// close logs the deferred record if flush is set, and otherwise drops it. It also waits
// for a record that the timer is already logging.
func (t *logThrottle) close(b *Backend, flush bool) {
	t.mu.Lock()
	t.closed = true
	pending := t.timer != nil && t.timer.Stop()
	t.mu.Unlock()
	switch {
	case pending && flush:
		t.flush(b)
	case pending:
		t.writing.Done()
	}
	t.writing.Wait()
}
