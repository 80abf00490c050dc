package telemetry

import "time"

// The ages from which waits and holds count in holdfast.long_waits and holdfast.long_holds.
// A query cannot derive them from the other metrics, in which the active locks of a group
// hide one that is stuck.
const (
	longWait = 10 * time.Minute
	longHold = time.Hour
)

// countWhenLong adds a wait or hold to a metric once it has reached age. The caller must pass
// the result to uncountLong when it ends. An election is never counted, because it may last
// for days. lock is a pointer so that the timer does not need a copy.
func (t *Tracer) countWhenLong(metric string, lock *subject, age time.Duration) *time.Timer {
	if t.metrics == nil || lock.election {
		return nil
	}
	return time.AfterFunc(age, func() { t.addLater(metric, attrKey{subject: *lock}, 1) })
}

// uncountLong undoes countWhenLong. If the timer is just firing, the subtraction may come
// first, but the sum is the same. timer may be nil.
func (t *Tracer) uncountLong(metric string, lock subject, timer *time.Timer) {
	if timer != nil && !timer.Stop() {
		t.addLater(metric, attrKey{subject: lock}, -1)
	}
}
