package backend

import (
	"sync"
	"time"
)

// A program often exits as soon as a loss cancels its context, so the cancellation first
// waits for the warning to be written. A healthy logger takes microseconds for that.
//
// Exclusion is not affected. A lock cannot expire until a margin after its trust window, and
// the wait takes at most half of that. Err returns no nil in the meantime, and the client
// frees a lost lock only after it has canceled the contexts; see holding.Owner.Lapsed and
// group.Hold.memberEnded. If the key is already gone, the wait adds to a detection time that
// is far longer.
const (
	maxCancelDelay = 2 * time.Millisecond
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
	if margin/2 >= maxCancelDelay {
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

func (d *cancelDelay) deadline() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if now.Sub(d.began) >= sharedDelayPeriod {
		d.began = now
	}
	if now.Before(d.marginUntil) {
		return d.began.Add(d.leastMargin / 2)
	}
	return d.began.Add(maxCancelDelay)
}

// LossLogWaiter returns the function that a hold which has just been lost calls before it
// cancels its contexts. It waits briefly for b's logger. members are the clients of a multi or
// quorum hold, any of whose watchdogs may call it.
func (b *Backend) LossLogWaiter(members ...*Backend) (wait func()) {
	deadline := b.cancelDelay.deadline()
	for _, m := range members {
		if own := m.cancelDelay.deadline(); own.Before(deadline) {
			deadline = own
		}
	}
	return func() { b.Relay.Logs.Settle(deadline) }
}
