package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// This file has the holder's side of direct handoff. internal/advisory/handoff.go has the
// protocol and its safety argument.

const (
	// grantRenewalDelay is how long a granted hold keeps its short lease. Most holds of a
	// contended lock end sooner, and so cost no renewal.
	grantRenewalDelay = 10 * time.Millisecond
	// grantRenewalRetry lets several renewals fit into the short lease.
	grantRenewalRetry = 100 * time.Millisecond
)

// A grant describes how an owner got the lock by direct handoff. It is zero for an owner
// that acquired the lock itself.
type grant struct {
	run     int           // its position in the run of consecutive grants
	renewAt time.Duration // since epoch; 0 once the owner has its full lease
}

// UsesDirectHandoff reports whether the lock's holders make grants, and its waiters accept
// them. Other lock types need more from an acquire than an owner and a lease.
func (r *Resource) UsesDirectHandoff() bool {
	return r.DirectHandoff && (r.Sharing == ExclusiveHandoff || r.Sharing == Exclusive && r.ReadWrite)
}

// RenewsGrant reports whether the watchdog extends the short lease of a grant for a call
// with these options.
func RenewsGrant(opts locking.Acquire) bool {
	return opts.Lease == 0 && (opts.MaxHold == 0 || opts.MaxHold > advisory.GrantLease)
}

// AddGrantedHold is AddHold for a new owner that was granted the lock. since must precede
// the first send of the owner's entry in the advisory queue.
func (o *Owner) AddGrantedHold(h *Hold, since time.Time, run int) bool {
	o.mu.Lock()
	o.grant = grant{run: run, renewAt: time.Since(epoch) + grantRenewalDelay}
	o.mu.Unlock()
	return o.AddHold(h, since, advisory.GrantLease)
}

// throughQueue wraps the owner's last release of a contended lock, so that it serves the
// next waiter.
func (o *Owner) throughQueue(release script.Op, publish string) script.Op {
	queue := o.AdvisoryQueue(publish)
	if !o.UsesDirectHandoff() {
		return queue.Release(release)
	}
	return queue.HandOff(release, o.Driver.Acquire(o.Key, "", 0, 0).Script, o.grant.run)
}
