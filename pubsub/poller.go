package pubsub

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// A Subscription is polled again after a quarter of its age, within these limits.
	minPollInterval, maxPollInterval = 100 * time.Millisecond, time.Second
	// pollsPerRound limits a poller to 100 wake-ups a second.
	pollsPerRound = 10
	// outagePause is how long a poller sends no PING after one has failed, unless the
	// server replies to another request.
	outagePause = 5 * time.Second
)

// PollWhileDisconnected is for use by holdfast.Client only. It adds periodic wake-ups for
// Subscriptions that have no connection although their server replies through the pool.
// It must be called before the first subscription.
func (m *Manager) PollWhileDisconnected(sender *script.Sender) {
	m.sender, m.pollers = sender, map[string]*poller{}
}

// A poller stands in for the notifications of one server while new connections are slow
// or refused. Waiters would otherwise sleep through a release, although their attempts
// could use the open connections of the pool.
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

// startPolling records that t has no working connection. m.mu must be held.
func (m *Manager) startPolling(t *topic) {
	if m.sender == nil || t.poller != nil {
		return
	}
	server := m.sender.Topology.ServerOf(t.channel)
	if t.poller = m.pollers[server]; t.poller == nil {
		t.poller = &poller{Manager: m, server: server, disconnected: map[*topic]time.Time{}}
		m.pollers[server] = t.poller
		m.wg.Add(1)
		go t.poller.run()
	}
	t.poller.disconnected[t] = time.Now()
}

// stopPolling records that t has a working connection or was dropped. Manager.mu must be
// held.
func (t *topic) stopPolling() {
	if t.poller != nil {
		delete(t.poller.disconnected, t)
		t.poller = nil
	}
}

// run returns when no topic is disconnected, or after Close.
func (p *poller) run() {
	defer p.wg.Done()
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
			p.wake(round)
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
		// A refusal has been reported already, and Follow needs the messages themselves.
		first := p.topics[t.channel] // t may be its twin
		if first == nil || first.onMessage != nil || t.err != nil || now.Sub(since) < minPollInterval {
			continue
		}
		if t.isTwin && first.poller != nil && first.err == nil {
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

// wake wakes the Subscriptions that were neither closed nor connected during the PING.
func (p *poller) wake(round []*Subscription) {
	p.mu.Lock()
	defer p.unlock()
	now := time.Now()
	for _, s := range round {
		t := s.topic
		if _, open := t.subs[s]; open && (t.poller != nil || t.twin != nil && t.twin.poller != nil) {
			s.pollAt = now.Add(min(now.Sub(s.created)/4, maxPollInterval))
			s.signal("")
		}
	}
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
	if err := script.Send(ctx, node, redis.NewStatusCmd(ctx, "ping")); !hasPrefix(err, "NOPERM") {
		return err
	}
	return nil
}
