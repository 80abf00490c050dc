package quorum

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/locking"
)

// This file reads a member's holder for the supervisors of one client. They share recent
// reads, so the requests to Redis do not grow with the number of waiters.
//
// They share no verdicts, which depend on a call's wait and members. No supervisor therefore
// relies on another one's progress, and sharing continues whatever the state of the gate. That
// matters to a client without enough processor time, to which any gate can seem slow.
//
// Exclusion is unaffected: a read is never a vote, and only decides when a round runs.

// A read is one request for a member's holder.
type read struct {
	sender *Member // of the call that sent it
	sent   time.Time
	done   chan struct{} // closed when the fields below are set

	holder    engine.Sighting
	err       error
	ended     time.Time
	abandoned bool // its supervisor timed out or was canceled
}

// latestReads has the latest read of each of one client's locks, while it may be of use.
type latestReads struct {
	mu     sync.Mutex
	byName map[string]*read
}

// tolerance returns how much of a supervisor's pause or timeout d a shared read may lack.
func tolerance(d time.Duration) time.Duration { return d / 10 }

// readSince returns a finished read of m that was sent no earlier than oldest. It sends one
// only if the client has none, and takes no longer than timeout.
func (m *Member) readSince(ctx context.Context, oldest time.Time, timeout time.Duration) *read {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	all, name := engine.StateOf[latestReads](m.Claim.Lock.Engine()), m.Claim.Lock.Name()
	for ctx.Err() == nil {
		r, isNew := all.join(m, oldest)
		if isNew {
			r.holder, r.err = m.readHolder(ctx)
			r.ended, r.abandoned = time.Now(), r.err != nil && ctx.Err() != nil
			close(r.done)
			time.AfterFunc(tolerance(MaxRoundTimeout), func() { all.remove(name, r) })
			return r
		}
		select {
		case <-r.done:
			// The end of another call, or its shorter timeout, says nothing about the server.
			if !r.abandoned || r.ended.Sub(r.sent) >= timeout-tolerance(timeout) {
				return r
			}
			all.remove(name, r)
		case <-ctx.Done():
		}
	}
	return &read{err: ctx.Err(), ended: time.Now()}
}

// join returns the latest read of m's lock, or a new one that the caller must send.
func (all *latestReads) join(m *Member, oldest time.Time) (r *read, isNew bool) {
	name := m.Claim.Lock.Name()
	all.mu.Lock()
	defer all.mu.Unlock()
	if r = all.byName[name]; r != nil && !r.sent.Before(oldest) {
		return r, false
	}
	if all.byName == nil {
		all.byName = map[string]*read{}
	}
	r = &read{sender: m, sent: time.Now(), done: make(chan struct{})}
	all.byName[name] = r
	return r, true
}

func (all *latestReads) remove(name string, r *read) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byName[name] == r {
		delete(all.byName, name)
	}
}

// readHolder identifies the member's hold by its owner or, if the ACL does not permit reading
// that, by its lease.
func (m *Member) readHolder(ctx context.Context) (h engine.Sighting, err error) {
	if h, err = m.Claim.Lock.SightOwner(ctx); errors.Is(err, engine.ErrOwnerDenied) {
		h, err = m.Claim.Lock.SightLease(ctx)
	}
	if errors.Is(err, locking.ErrNotHeld) {
		return h, nil
	}
	return h, err
}
