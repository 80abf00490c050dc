package multilock

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
)

// This file keeps a stalled server from blocking the members on other servers. A call backs
// off from a late reply as it does from a long hold, and its client's other calls then
// acquire the member on that server first.
//
// Exclusion does not depend on it. Only provisional holds are released, which no caller
// trusts, and a released member counts again only after a new acquire. That uses a new owner
// unless it reenters, so a lost, late or duplicated release cannot undo it. The late acquire
// is not interrupted: it becomes a provisional hold or is rolled back as usual. If a server
// was merely slow, or the process was paused, the call only has to acquire some members again.

// replyMargin is how much later than expected a reply may be.
const replyMargin = 100 * time.Millisecond

// replyLimit returns how long the call keeps members while it waits for a reply from a server
// with the given latency. An acquire can take a PING and a retry besides its own round trip.
// The limit doubles with each back-off, so that a wrong estimate cannot cause a livelock.
func (a *acquisition) replyLimit(latency time.Duration) time.Duration {
	if latency == 0 { // a new client has no estimate yet, but one reply shows its distance
		for _, c := range a.Claims {
			roundTrip := c.Lock.Engine().Backend.Sender.Distance(c.Lock.Resource().Key)
			latency = max(latency, roundTrip)
		}
	}
	margin := replyMargin
	if a.hasFairMember && !a.waitingSince.IsZero() {
		margin = firstPatience // a back-off costs another pass through its queue
	}
	return (margin + 3*latency) << min(a.lateReplies, 8)
}

func highestLatency(claims []*engine.Claim) (latency time.Duration) {
	for _, c := range claims {
		latency = max(latency, c.Latency())
	}
	return latency
}

// backOffIfLate calls request, which tries the members that isRequested selects. Whenever
// replyLimit passes meanwhile, it releases the call's other members, and the batches that
// request has sent to granted, which may be nil.
func (a *acquisition) backOffIfLate(
	latency time.Duration, isRequested func(*member) bool, granted <-chan []*engine.Claim, request func(),
) {
	limit := a.replyLimit(latency)
	group.Supervise(a.Wait, func(context.Context) { request() }, func(ctx context.Context) bool {
		for group.Sleep(ctx, limit) {
			var claims []*engine.Claim
			for len(granted) > 0 {
				claims = append(claims, <-granted...)
			}
			a.backOff(slices.DeleteFunc(slices.Clone(a.members), isRequested), claims)
		}
		return false
	})
}

// backOff releases the held ones among members, and claims, because of a late reply.
func (a *acquisition) backOff(members []*member, claims []*engine.Claim) {
	a.outOfOrder = true
	if len(claims) > 0 || slices.ContainsFunc(members, (*member).isHeld) {
		a.lateReplies++
		a.releaseWith(members, claims, true) // even a single attempt acquires them again
	}
}

// outwaitsRival reports whether a call without a wait should try a busy member once more, and
// pauses first. After a back-off, another such call may have that member, and be about to fail at
// one that this call holds. If both gave up, a scheduled job would not run at all.
//
// A ForceUnlock during the pause would free that member and delete the others, so those count as
// kept, and are confirmed before the call succeeds.
func (a *acquisition) outwaitsRival(result outcome) bool {
	if !a.SingleAttempt || !a.outOfOrder || result.kind != memberBusy || !slices.ContainsFunc(a.members, (*member).isHeld) {
		return false
	}
	a.outOfOrder, a.kept = false, true
	return group.Sleep(a.Wait, a.replyLimit(highestLatency(a.Claims)))
}

// rejoinWaiters returns the outcome of an attempt, with the member at which others wait as its
// blocker if a stall has led the call elsewhere. All calls of that time find the stalled member
// busy afterward. If they queued there, a turn in either queue would find the other member busy.
func (a *acquisition) rejoinWaiters(result outcome) outcome {
	if a.outOfOrder && result.kind == memberBusy {
		a.outOfOrder = false
		if m := a.whereOthersWait(); m != nil && m.isMissing() {
			return busyAt(m)
		}
	}
	return result
}

// awaitedServers records since when the multi locks of one client have been waiting for each
// server. An entry remains after its call has given up, so calls with short deadlines also
// reveal a stall. It is void once the server has replied to any later request.
type awaitedServers struct {
	mu    sync.Mutex
	since map[string]time.Time
}

// expectReply records that a request for l is about to be sent. Call replied if it succeeds,
// because the sender does not count the replies to requests that wait for replicas.
func expectReply(l *engine.Lock) (replied func()) {
	e, key := l.Engine(), l.Resource().Key
	w, server := engine.StateOf[awaitedServers](e), e.Backend.Topology.ServerOf(key)
	if unansweredFor(l) == 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.since == nil {
			w.since = map[string]time.Time{}
		}
		w.since[server] = time.Now()
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.since, server)
	}
}

// unansweredFor returns for how long l's server has owed a multi lock a reply, or 0.
func unansweredFor(l *engine.Lock) time.Duration {
	e, key := l.Engine(), l.Resource().Key
	w, server := engine.StateOf[awaitedServers](e), e.Backend.Topology.ServerOf(key)
	w.mu.Lock()
	since, awaited := w.since[server]
	w.mu.Unlock()
	if !awaited || e.Backend.Sender.RepliedSince(key, since) {
		return 0
	}
	return time.Since(since)
}

// isStalled reports whether the server of c has owed a reply for longer than replyLimit. c is
// nil for a quorum lock, which may not need that server.
func (a *acquisition) isStalled(c *engine.Claim) bool {
	if c == nil {
		return false
	}
	waited := unansweredFor(c.Lock)
	return waited > 0 && waited >= a.replyLimit(c.Latency())
}
