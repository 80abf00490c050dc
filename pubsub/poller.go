package pubsub

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// A Subscription is polled again after a twentieth of its age, within these limits.
	minPollInterval, maxPollInterval = 100 * time.Millisecond, time.Second
	// pollsPerRound limits a poller to 100 wake-ups a second.
	pollsPerRound = 10
	// outagePause is how long a poller sends no PING after one has failed, unless the
	// server replies to another request.
	outagePause = 5 * time.Second
)

// PollWhileDisconnected is for use by holdfast.Client only. It adds periodic wake-ups for
// Subscriptions that are refused or have no connection, although their server replies
// through the pool. It must be called before the first subscription.
//
// onPolling is called for each round of wake-ups that is due to a refusal, or to a failure
// before pub/sub has ever worked. It may be called concurrently, and must not block.
func (m *Manager) PollWhileDisconnected(sender *script.Sender, onPolling func(cause error)) {
	m.sender, m.onPolling, m.pollers = sender, onPolling, map[string]*poller{}
}

// IsPolling reports, without locking, whether [Manager.WakeIfUnavailable] may have an effect.
func (m *Manager) IsPolling() bool { return m.runningPollers.Load() > 0 }

// WakeIfUnavailable stands in for a message that the client itself has published on channel,
// if it has no pub/sub to receive that. Its waiters would otherwise get one turn per poll.
// Further turns are likely, so they are then polled as often as new ones.
func (m *Manager) WakeIfUnavailable(channel string) {
	m.mu.Lock()
	defer m.unlock()
	t := m.topics[channel]
	if t == nil || m.whyUnavailable(t) == nil {
		return
	}
	now := time.Now()
	for s := range t.subs {
		s.created, s.pollAt = now, now
		s.signal("")
	}
}

// whyUnavailable returns the refusal of t, or the failure that has kept pub/sub from ever
// working, or nil. m.mu must be held.
func (m *Manager) whyUnavailable(t *topic) error { return cmp.Or(t.subscribeError(), m.failure) }

// A poller stands in for the notifications of one server while it refuses subscriptions, or
// new connections are slow or fail. Waiters would otherwise sleep through a release,
// although their attempts could use the open connections of the pool.
//
// It wakes a few Subscriptions in each round, so its cost does not grow with their number.
// A round begins with a PING through the pool, because an outage or a backlog also breaks
// pub/sub connections. Attempts would then use up retry policies or add to the load.
//
// A topic that awaits its confirmation on a working connection is not polled, because an
// attempt would get its reply no sooner.
type poller struct {
	*Manager
	server       string               // see script.Topology.ServerOf
	disconnected map[*topic]time.Time // since when; guarded by Manager.mu
}

// startPolling records that t is refused or has no working connection. m.mu must be held.
func (m *Manager) startPolling(t *topic) {
	if m.sender == nil || t.poller != nil {
		return
	}
	server := m.sender.Topology.ServerOf(t.channel)
	if t.poller = m.pollers[server]; t.poller == nil {
		t.poller = &poller{Manager: m, server: server, disconnected: map[*topic]time.Time{}}
		m.pollers[server] = t.poller
		m.wg.Add(1)
		m.runningPollers.Add(1)
		go t.poller.run()
	}
	t.poller.disconnected[t] = time.Now()
}

// recordConnection records that t has a working connection. A refused topic needs its
// confirmation too. Manager.mu must be held.
func (t *topic) recordConnection() {
	if t.err == nil {
		t.stopPolling()
	}
}

// needsPolling reports whether t, which is first or its twin, misses notifications. If only
// one of the two is refused, the other receives them. Manager.mu must be held.
func (t *topic) needsPolling(first *topic) bool {
	return t.poller != nil && (t.err == nil || first.subscribeError() != nil)
}

// stopPolling records that t needs no more polls. Manager.mu must be held.
func (t *topic) stopPolling() {
	if t.poller != nil {
		delete(t.poller.disconnected, t)
		t.poller = nil
	}
}

// run returns when no topic is disconnected, or after Close.
func (p *poller) run() {
	defer p.wg.Done()
	defer p.runningPollers.Add(-1)
	var failed time.Time
	for pause := minPollInterval; p.sleep(pause); {
		round := p.nextRound()
		if len(round) == 0 {
			pause = minPollInterval
			continue
		}
		channel, sent := round[0].topic.channel, time.Now()
		if sent.Sub(failed) < outagePause && !p.sender.RepliedSince(channel, failed) {
			continue
		}
		err := p.ping(channel)
		if took := time.Since(sent); err != nil || took > maxPollInterval {
			failed, pause = time.Now(), maxPollInterval
		} else {
			if cause := p.wake(round); cause != nil {
				p.onPolling(cause)
			}
			pause = max(minPollInterval, 4*took) // a slow server gets fewer rounds
		}
	}
}

// sleep waits for d, and reports whether the poller is still needed.
func (p *poller) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-p.ctx.Done():
		return false
	}
	p.mu.Lock()
	defer p.unlock()
	if len(p.disconnected) == 0 {
		delete(p.pollers, p.server)
	}
	return len(p.disconnected) > 0
}

// nextRound selects the Subscriptions to wake. Half are the newest that are due, so that
// thousands of standbys do not delay a short wait. The others are the most overdue, so that
// a stream of new waits starves none.
func (p *poller) nextRound() []*Subscription {
	p.mu.Lock()
	defer p.unlock()
	now := time.Now()
	var due []*Subscription
	for t, since := range p.disconnected {
		// Follow needs the messages themselves.
		first := p.topics[t.channel] // t may be its twin
		if first == nil || first.onMessage != nil || !t.needsPolling(first) || now.Sub(since) < minPollInterval {
			continue
		}
		if t.isTwin && first.needsPolling(first) {
			continue // first has the same Subscriptions
		}
		for s := range t.subs {
			if !s.pollAt.After(now) {
				due = append(due, s)
			}
		}
	}
	n := min(len(due), pollsPerRound)
	moveToFront(due, n/2, func(a, b *Subscription) int { return b.created.Compare(a.created) })
	moveToFront(due[n/2:], n-n/2, func(a, b *Subscription) int { return a.pollAt.Compare(b.pollAt) })
	return due[:n]
}

// moveToFront moves the n smallest elements to the front, which is cheaper than sorting.
func moveToFront(subs []*Subscription, n int, compare func(a, b *Subscription) int) {
	for i := range n {
		j := slices.Index(subs, slices.MinFunc(subs[i:], compare))
		subs[i], subs[j] = subs[j], subs[i]
	}
}

// wake wakes the Subscriptions that were neither closed nor connected during the PING. It
// returns the cause for onPolling, if any.
func (p *poller) wake(round []*Subscription) (cause error) {
	p.mu.Lock()
	defer p.unlock()
	now := time.Now()
	for _, s := range round {
		t := s.topic
		if _, open := t.subs[s]; open && (t.poller != nil || t.twin != nil && t.twin.poller != nil) {
			s.pollAt = now.Add(min(now.Sub(s.created)/20, maxPollInterval))
			s.signal("")
			cause = cmp.Or(cause, p.whyUnavailable(t))
		}
	}
	return cause
}

// ping tests whether the server of channel replies through the pool. A panic in user code
// counts as a failure.
func (p *poller) ping(channel string) (err error) {
	defer script.Recover(&err)
	ctx, cancel := context.WithCancel(p.sender.BackgroundContext)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	node := p.rdb
	if cluster, ok := node.(*redis.ClusterClient); ok {
		if node, err = cluster.MasterForKey(ctx, channel); err != nil {
			return err
		}
	}
	if err := script.Send(ctx, node, redis.NewStatusCmd(ctx, "ping")); !hasPrefix(err, "NOPERM") && !isUnsupported(err) {
		return err
	}
	return nil
}
