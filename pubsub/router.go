package pubsub

import (
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A router is the goroutine that assigns pending topics to sessions and drops idle
// topics. It is the only goroutine that may block on a lookup of the cluster topology.
type router struct {
	*Manager
	lookupBackoff backoff   // consecutive failures of findServer
	nextDropAt    time.Time // lingering topics are not dropped before this time
}

// run is the router's main loop. It returns after Close.
func (r *router) run() {
	defer r.wg.Done()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		topics, wait := r.takeDue(time.Now())
		r.route(topics)
		timer.Reset(wait)
		select {
		case <-r.routerWake:
		case <-timer.C:
		case <-r.ctx.Done():
			return
		}
	}
}

// takeDue drops the topics that have been idle for Config.Linger. It returns the topics
// that must be routed now, and how long the router may sleep.
//
// It drops lingering topics at most once per Config.Linger, so that one UNSUBSCRIBE
// covers many short-lived channels, such as those of fair lock waiters. A topic with a
// zero idleSince does not linger, and is dropped immediately.
func (r *router) takeDue(now time.Time) (due []*topic, wait time.Duration) {
	r.mu.Lock()
	defer r.unlock()
	wait = time.Hour // any earlier event calls wakeRouter
	untilNextDrop := r.nextDropAt.Sub(now)
	for e := r.idle.Front(); e != nil; e = r.idle.Front() {
		t := e.Value.(*topic)
		if !t.idleSince.IsZero() {
			if left := max(r.config.Linger-now.Sub(t.idleSince), untilNextDrop); left > 0 {
				wait = left
				break
			}
			r.nextDropAt = now.Add(r.config.Linger)
		}
		r.idle.Remove(e)
		delete(r.topics, t.channel)
		for ; t != nil; t = t.twin {
			t.stopPolling()
			if t.session != nil {
				t.session.drop(t)
			}
		}
	}
	due = r.pending
	r.pending = nil
	if !r.nextRetryAt.IsZero() && !r.nextRetryAt.After(now) {
		due = append(due, r.takeDueRetries(now)...)
	}
	if !r.nextRefusedAt.IsZero() && !r.nextRefusedAt.After(now) {
		due = append(due, r.takeRefused(now)...)
	}
	for _, next := range [...]time.Time{r.nextRetryAt, r.nextRefusedAt} {
		if !next.IsZero() {
			wait = min(wait, next.Sub(now))
		}
	}
	return due, wait
}

// takeDueRetries removes and returns the delayed topics whose retryAt has passed.
// Manager.mu must be held.
func (r *router) takeDueRetries(now time.Time) (due []*topic) {
	delayed := r.delayed
	r.delayed, r.nextRetryAt = nil, time.Time{}
	for _, t := range delayed {
		switch {
		case !r.isLive(t): // dropped in the meantime
		case t.retryAt.After(now):
			r.routeAt(t, t.retryAt)
		default:
			due = append(due, t)
		}
	}
	return due
}

// route assigns each topic to its server. If a lookup fails, or the backoff after an
// earlier failure is still running, it delays all remaining topics.
func (r *router) route(topics []*topic) {
	for i, t := range topics {
		if time.Now().Before(r.lookupBackoff.until) {
			r.delayAll(topics[i:])
			return
		}
		server, err := r.lookUp(t)
		if err != nil { // the failure affects every channel, not only this one
			r.lookupFailed(err)
			r.delayAll(topics[i:])
			return
		}
		r.lookupBackoff = backoff{}
		r.assign(t, server)
	}
}

// lookUp returns the server of t. A panic in user code counts as a failed lookup.
func (r *router) lookUp(t *topic) (_ server, err error) {
	defer script.Recover(&err)
	return r.findServer(r.ctx, t.channel, t.isTwin)
}

func (r *router) lookupFailed(err error) {
	r.mu.Lock()
	defer r.unlock()
	if r.lookupBackoff.fail() {
		r.warn("cannot find a server for pub/sub channels; retrying", err)
	}
}

func (r *router) delayAll(topics []*topic) {
	r.mu.Lock()
	defer r.unlock()
	for _, t := range topics {
		r.routeAt(t, r.lookupBackoff.until)
	}
}

// assign adds t to the session for server, and opens that session if necessary. It delays
// t instead if the backoff after the server's last failed session is still running.
func (r *router) assign(t *topic, server server) {
	r.mu.Lock()
	defer r.unlock()
	if r.closed || !r.isLive(t) {
		return // dropped in the meantime
	}
	if server.needsTwin && t.twin == nil {
		t.twin = &topic{channel: t.channel, subs: t.subs, isTwin: true}
		r.routeNow(t.twin)
	}
	s := r.sessions[server.name]
	if s != nil && s.connected {
		t.recordConnection()
	} else {
		r.startPolling(t)
	}
	if s == nil {
		if f := r.failures[server.name]; f != nil && time.Now().Before(f.until) {
			r.routeAt(t, f.until)
			return
		}
		s = r.openSession(server)
	}
	s.add(t)
}

// isLive reports whether t is still the registered topic of its channel, or the twin of
// that topic. Manager.mu must be held.
func (r *router) isLive(t *topic) bool {
	first := r.topics[t.channel]
	return first == t || first != nil && first.twin == t
}

// A backoff is an exponential backoff with jitter.
type backoff struct {
	failures int
	until    time.Time
}

const (
	minBackoff = 10 * time.Millisecond
	maxBackoff = time.Second
)

// fail records a failure and sets the time of the next attempt. It reports whether to log
// the failure, which it does for the 1st, 2nd, 4th, 8th and so on.
func (b *backoff) fail() (shouldLog bool) {
	d := b.nextDelay()
	b.failures++
	b.until = time.Now().Add(d/2 + rand.N(d))
	return b.failures&(b.failures-1) == 0
}

// nextDelay returns the delay after the next failure, before jitter of ±50% is applied.
func (b *backoff) nextDelay() time.Duration {
	return min(minBackoff<<min(b.failures, 10), maxBackoff)
}

// recordFailure records that a session to server has failed, and reports whether to log
// that. The lifetime runs from the opening of the session to its last frame, and is zero
// if it never connected. m.mu must be held.
//
// A session that lasted longer than the current delay resets the backoff. An occasional
// disconnect is therefore repaired almost immediately, while a connection that always
// fails is not reopened in a tight loop.
func (m *Manager) recordFailure(server string, lifetime time.Duration) (shouldLog bool) {
	f := m.failures[server]
	if f == nil {
		m.pruneFailures()
		f = &backoff{}
		m.failures[server] = f
	}
	if lifetime > f.nextDelay() {
		f.failures = 0
	}
	return f.fail()
}

// pruneFailures deletes the backoff state of servers that are no longer in use. m.mu must
// be held.
func (m *Manager) pruneFailures() {
	for name, f := range m.failures {
		if time.Since(f.until) > time.Minute && m.sessions[name] == nil {
			delete(m.failures, name)
		}
	}
}
