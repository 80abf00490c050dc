package backend

import (
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// An outageLog logs that waiting calls fail, at most once per logInterval, and then logs
// the recovery once. Unlike a logThrottle it defers nothing, because a deferred warning
// could follow the recovery.
type outageLog struct {
	mu      sync.Mutex
	servers map[string]serverHealth // by Topology.ServerOf
	current *outage                 // of the latest warning; nil after the recovery
	next    time.Time               // the earliest time for the next warning
	skipped int
}

// A serverHealth has the times at which requests to one server were sent.
type serverHealth struct {
	lastSuccess  time.Time
	failingSince time.Time // the first failure of a waiting call after lastSuccess, if it is later
}

// An outage describes the failure that was logged, and so what ends it.
type outage struct {
	lock, key string    // only a success on the server of key counts; others may never have failed
	after     time.Time // the request must have been sent no earlier
	leases    bool      // it must be an acquire or a renewal, because the server refused only those
	pause     time.Time // the Since of the recovery delay or grace period, if that was the failure
}

// LogWaitFailure logs that a request for lock, which was sent to the server of key at the
// given time, has failed with err. It is rate-limited.
//
// A request can hang on a dead connection for seconds after an outage. A missing reply is
// therefore not logged if a later request to that server has succeeded.
func (b *Backend) LogWaitFailure(lock, key string, sent time.Time, err error) {
	l := &b.outages
	var recovery *script.RecoveryError
	if errors.As(err, &recovery) {
		l.updatePause(recovery)
	}
	skipped, due := l.admit(b.Topology.ServerOf(key), sent, IsNoReply(err))
	if !due {
		return
	}
	args := []any{"lock", lock, "error", err}
	if skipped > 0 {
		args = append(args, "skipped", skipped)
	}
	b.Warn("Redis is unavailable; waiting calls keep retrying", args...)

	o := &outage{lock: lock, key: key, after: sent, leases: script.RefusesWrites(err)}
	if recovery != nil {
		o.pause, o.after = recovery.Since, recovery.Until // renewals succeed during a recovery delay or a grace period
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current = o // only now, so that the recovery cannot be logged first
}

// updatePause records a later refusal during the pause that was logged. Each estimate of its end
// is late by the delay of a reply, so a waiter may succeed before the first one. Only refusals
// count, because a late reply of an old master makes the Confirmer believe that the pause is over.
func (l *outageLog) updatePause(recovery *script.RecoveryError) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if o := l.current; o != nil && o.pause.Equal(recovery.Since) {
		o.after = recovery.Until
	}
}

// admit reports whether a failure is to be logged, and how many were skipped before it.
func (l *outageLog) admit(server string, sent time.Time, noReply bool) (skipped int, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch now := time.Now(); {
	case noReply && l.servers[server].lastSuccess.After(sent):
	case now.Before(l.next):
		l.skipped++
	default:
		skipped, due = l.skipped, true
		l.next, l.skipped = now.Add(logInterval), 0
	}
	return skipped, due
}

// recordFailure records that a request for key, which was sent at the given time, has failed.
// It returns since when all requests to that server have, which is no later than sent.
func (b *Backend) recordFailure(key string, sent time.Time) (since time.Time) {
	l, server := &b.outages, b.Topology.ServerOf(key)
	l.mu.Lock()
	defer l.mu.Unlock()
	health := l.servers[server]
	if !health.failingSince.After(health.lastSuccess) || sent.Before(health.failingSince) {
		health.failingSince = sent
		l.servers[server] = health
	}
	return health.failingSince
}

// RecordSuccess records that a request for key, which was sent at the given time, has
// succeeded. leases is script.Op.Leases.
func (b *Backend) RecordSuccess(key string, sent time.Time, leases bool) {
	l, server := &b.outages, b.WatchServerOf(key)
	l.mu.Lock()
	if health := l.servers[server]; sent.After(health.lastSuccess) {
		health.lastSuccess = sent
		l.servers[server] = health
	}
	o := l.current
	recovered := o != nil && !sent.Before(o.after) && (leases || !o.leases) && b.Topology.ServerOf(o.key) == server &&
		!b.Confirmer.MayBePaused(key, o.after)
	if recovered {
		l.current, l.skipped = nil, 0
	}
	l.mu.Unlock()
	if recovered {
		b.inform("Redis is available again", "lock", o.lock)
	}
}
