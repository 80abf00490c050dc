package backend

import (
	"sync"
	"time"
)

// A program often exits as soon as a loss cancels its context, so the cancellation first
// waits for the warning to be written. A healthy logger takes microseconds for that.
//
// Exclusion is not affected. A lock cannot expire until a margin after its trust window, and
// the wait ends within half of that margin, however late the loss is noticed. A process that
// resumes from a pause therefore does not wait at all: another owner may have the lock by
// then. Err returns no nil during the wait, and the client frees a lost lock only after it has
// canceled the contexts; see holding.Owner.Lapsed and group.Hold.memberEnded. If the key is
// already gone, the wait adds to a detection time that is far longer.
const (
	maxCancelDelay = 2 * time.Millisecond
	// usualMargin is the least margin of a lease of 40 ms or more.
	usualMargin = 10 * time.Millisecond
	// sharedDelayPeriod is how long later losses share the deadline of the first. It exceeds
	// every lease whose margin shortens the delay.
	sharedDelayPeriod = 100 * time.Millisecond
)

// A cancelDelay decides until when a client's cancellations may wait for a logger.
//
// The goroutine that waits may be the watchdog's, which has other losses to report. These
// therefore share one deadline, and the smallest margin of the client's holds applies to all.
type cancelDelay struct {
	mu          sync.Mutex
	began       time.Time     // of the latest wait
	leastMargin time.Duration // of the short leases; see RecordMargin
	marginUntil time.Time     // when those have all ended
}

// RecordMargin records the margin of a trust window that has just begun.
func (b *Backend) RecordMargin(margin time.Duration) {
	if margin >= usualMargin {
		return
	}
	d, now := &b.cancelDelay, time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Before(d.marginUntil) {
		margin = min(margin, d.leastMargin)
	}
	d.leastMargin, d.marginUntil = margin, now.Add(sharedDelayPeriod)
}

// deadline returns when a wait that begins now must end, if no trust window that it could
// affect has ended before windowEnd.
func (d *cancelDelay) deadline(windowEnd time.Time) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, margin := time.Now(), usualMargin
	if now.Sub(d.began) >= sharedDelayPeriod {
		d.began = now
	}
	if now.Before(d.marginUntil) {
		margin = d.leastMargin
	}
	return earlier(d.began.Add(min(maxCancelDelay, margin/2)), windowEnd.Add(margin/2))
}

// cancelDeadline returns until when the cancellation of one of b's holds may wait.
func (b *Backend) cancelDeadline(trustedUntil time.Time) time.Time {
	// After a pause, the watchdog may report a loss that is on time before one that is overdue.
	// No trust window that it has yet to report ended before its oldest work was due.
	return b.cancelDelay.deadline(earlier(trustedUntil, b.Watchdog.DueSince()))
}

// LossLogWaiter returns the function that a hold which has just been lost calls before it
// cancels its contexts. It waits briefly for b's logger. trustedUntil is the end of the hold's
// trust window. members are the clients of a multi or quorum hold, any of whose watchdogs may
// call it.
func (b *Backend) LossLogWaiter(trustedUntil time.Time, members ...*Backend) (wait func()) {
	deadline := b.cancelDeadline(trustedUntil)
	for _, m := range members {
		deadline = earlier(deadline, m.cancelDeadline(trustedUntil))
	}
	return func() { b.Relay.Logs.Settle(deadline) }
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
