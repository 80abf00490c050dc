package pubsub

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// refusedRetryInterval is the time between two rounds of retries of refused channels.
	refusedRetryInterval = 2 * time.Second
	// retriesPerRound limits such a round, because each channel needs its own command.
	retriesPerRound = 100
)

// isPermanentRefusal reports whether a retry will fail in the same way until the
// configuration changes.
func isPermanentRefusal(err error) bool {
	return hasPrefix(err, "NOPERM", "NOAUTH", "WRONGPASS") || isUnsupported(err)
}

// isUnsupported reports whether err is the reply of a server or proxy that lacks the
// command. There is no error code for that.
func isUnsupported(err error) bool {
	if !isCommandError(err) {
		return false
	}
	text := strings.ToLower(err.Error())
	return slices.ContainsFunc([]string{"unknown command", "unsupported", "not supported", "is not allowed", "disabled"},
		func(phrase string) bool { return strings.Contains(text, phrase) })
}

// recordRefusal records a permanent refusal of t, which is polled until it is confirmed.
// Only the first refusal wakes its waiters, or each retry would cost as many attempts.
// m.mu must be held.
func (m *Manager) recordRefusal(t *topic, err error) {
	if isUnsupported(err) {
		err = fmt.Errorf("%w; if this is a proxy without pub/sub, waiters poll", err)
	}
	if t.err == nil {
		m.wakeAll(t, "")
	}
	t.err = err
	m.startPolling(t)
}

// markRefused handles the permanent refusal of a subscribe command, and queues t for a
// retry. Manager.mu must be held.
func (s *session) markRefused(t *topic, err error) {
	m := s.manager
	m.recordRefusal(t, err)
	t.unbatched = true // a batched retry would make other channels fail too
	m.refused = append(m.refused, t)
	if m.nextRefusedAt.IsZero() {
		m.nextRefusedAt = time.Now().Add(refusedRetryInterval)
		m.wakeRouter()
	}
	// The connection stays open until the next round, or each new channel would dial. One
	// that used to be accepted may have outdated credentials, so it is replaced now.
	s.detach(t, !s.accepted)
}

// takeRefused begins a round of retries, and returns the topics that were refused longest
// ago. They get new connections where possible, which may have other credentials or reach
// another proxy. Manager.mu must be held.
func (r *router) takeRefused(now time.Time) []*topic {
	for _, s := range r.sessions {
		if !s.server.keepIdle && len(s.topics) == 0 {
			s.end(nil)
		}
	}
	live := slices.DeleteFunc(r.refused, func(t *topic) bool { return !r.isLive(t) })
	n := min(len(live), retriesPerRound)
	r.refused, r.nextRefusedAt = slices.Clone(live[n:]), time.Time{}
	if len(r.refused) > 0 {
		r.nextRefusedAt = now.Add(refusedRetryInterval)
	}
	return live[:n]
}

// retryAllRefused is called when Redis has accepted a channel that it used to refuse. It
// will probably accept the others too. m.mu must be held.
func (m *Manager) retryAllRefused() {
	m.pending, m.refused = append(m.pending, m.refused...), nil
	m.wakeRouter()
}
