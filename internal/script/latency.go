package script

import "time"

// A latency remembers a pool's recent slow replies. It distinguishes a slow server from a
// dead connection: a call that is no later than those replies is not worth sending again.
type latency struct {
	allowed time.Duration
	until   time.Time // when allowed is forgotten
}

// record notes a round trip that has just completed. A command may have to wait for
// the work that Redis has begun and then for as much again, so twice the time is allowed.
// A quick reply changes nothing, because a saturated server sends those too, between two
// long batches.
func (l *latency) record(took time.Duration) {
	if took < stallAfter {
		return
	}
	if until := time.Now().Add(2 * took); until.After(l.until) {
		l.allowed, l.until = 2*took, until
	}
}

// allowance returns how long a reply may take before its connection is suspected. It is 0
// unless the server has been slow recently.
func (l *latency) allowance() time.Duration {
	if time.Now().Before(l.until) {
		return l.allowed
	}
	return 0
}

// OnSchedule reports whether it is too early to send c again: it is still waiting for a
// worker, or the server is slow and the reply is not late by its standard. left is the
// time until the reply is useless. The slowness of the server excuses at most half of the
// whole time, so that the rest suffices to recover from a dead connection.
//
// A call whose worker is searching for a verified connection counts as sent, because that
// search may take long and another call may find a connection sooner.
func (c *Call) OnSchedule(left time.Duration) bool {
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case c.state == callDone, c.state == callWithdrawn:
		return false
	case !c.hasWorker:
		return true
	}
	return time.Since(c.waitingSince) < min(p.latency.allowance(), left)
}
