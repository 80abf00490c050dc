package waitline

import "time"

// An urgency is the head's request to learn of a new waiter that has little time.
type urgency struct {
	before time.Time
	joined chan struct{}
}

// Urgent returns a channel that is closed when a caller joins head's queue whose deadline is
// before the given time. It replaces the channel of an earlier call.
func (qs *Queues[H]) Urgent(head *Waiter[H], before time.Time) <-chan struct{} {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	head.Queue.urgent = &urgency{before, make(chan struct{})}
	return head.Queue.urgent.joined
}

// notifyUrgent applies Urgent to the deadline of a new waiter. Queues.mu must be held.
func (q *Queue[H]) notifyUrgent(deadline time.Time) {
	if q.urgent != nil && !deadline.IsZero() && deadline.Before(q.urgent.before) {
		close(q.urgent.joined)
		q.urgent = nil
	}
}
