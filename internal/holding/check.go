package holding

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// This file checks that Redis still has a lock with a fixed lease.
//
// If a key is deleted, the next renewal reveals that. A fixed lease has no renewals, so its
// holder would work alongside the next one for the rest of the lease. The watchdog therefore
// checks it as often as it would renew it, once the program relies on the hold (see
// MarkInUse). A lease that is left to expire, or that ends before its first check, costs no
// request. A reader needs no check, because it always sends renewals; see reliableTTL.
//
// A check can only end a hold that Redis no longer has, so it cannot affect exclusion:
//
//   - It is a renewal of 1 ms, which never creates a lock or shortens a lease. It is sent only
//     within the trust window, when the lease has at least the margin left. Even a duplicate
//     that is delayed until the lease's last millisecond adds no more than that millisecond.
//   - Its reply never reaches Owner.confirm, so the trust window does not move. That is why
//     it has its own watchdog entry: after a reentry, Owner.Renewed would take a late reply
//     for that of a renewal. As it confirms nothing, it need not wait for replicas.
//   - After an error or without a reply, it is retried while the trust window runs on. The
//     lease cannot expire within that window, whether or not Redis is reachable.
//   - StatusNotHeld is a loss, as for a renewal; see endIfNotHeld. The script writes, so a
//     replica that is behind cannot give that reply.

// A leaseCheck is the [watchdog.Task] that checks an owner's fixed lease.
type leaseCheck struct {
	owner    *Owner
	entry    watchdog.Entry
	lastSent time.Time // of the last check that found the lock; guarded by owner.mu
}

// needsCheck reports whether the owner has a fixed lease, and a hold whose loss the program
// would notice. o.mu must be held.
func (o *Owner) needsCheck() bool {
	isWatched := func(h *Hold) bool { return h.lifecycle.inUse && h.lifecycle.Err == nil }
	return !o.missing && !o.fixedLeaseEnd().IsZero() && slices.ContainsFunc(o.holds, isWatched)
}

// scheduleCheck schedules the next check, or cancels it if none is needed. s is the schedule
// of the owner's renewals, which make checks unnecessary. o.mu must be held.
func (o *Owner) scheduleCheck(s watchdog.Schedule) {
	if !s.RenewAt.IsZero() || !o.needsCheck() {
		o.cancelCheck()
		return
	}
	last := o.renewedAt
	if o.check != nil {
		last = later(last, o.check.lastSent)
	}
	if s.RenewAt = last.Add(o.renewalInterval()); !s.RenewAt.Before(s.Deadline) {
		o.cancelCheck()
		return
	}
	if o.check == nil {
		o.check = &leaseCheck{owner: o}
	}
	watchdog.ScheduleTask(o.backend.Watchdog, &o.check.entry, o.check, s)
}

// cancelCheck stops the checks until the next scheduleCheck. o.mu must be held.
func (o *Owner) cancelCheck() {
	if o.check != nil {
		o.backend.Watchdog.Remove(&o.check.entry)
	}
}

// Op implements watchdog.Task.
func (c *leaseCheck) Op() script.Op {
	o := c.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.needsCheck() { // the final release is in flight
		o.cancelCheck()
		return script.Op{}
	}
	op := o.renewOp(time.Millisecond)
	op.MaxYield = o.renewalInterval() / 4 // as long as a renewal yields in a backlog
	return op
}

// HandleReply implements watchdog.Task. It leaves errors to the watchdog's retries.
func (c *leaseCheck) HandleReply(reply script.Reply, sent time.Time) {
	o := c.owner
	if _, err := parseRenewal(reply); err != nil || o.endIfNotHeld(reply) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	c.lastSent = later(c.lastSent, sent)
	o.schedule()
}

// Abandon implements watchdog.Task. The owner's own entry reports the end of the trust window.
func (*leaseCheck) Abandon() {}
