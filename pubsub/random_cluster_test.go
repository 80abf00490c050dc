package pubsub

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"
)

// A clusterMachine applies random operations and faults to a manager and a fakeCluster.
type clusterMachine struct {
	*fakeCluster
	manager    *Manager
	subscribed atomic.Int64 // the sum of the Changed calls
	channels   []string
	names      []string // of nodes
	subs       []*trackedSubscription
}

// A trackedSubscription records the events that its subscriber has already seen.
type trackedSubscription struct {
	*Subscription
	channel             string
	confirmed, messages int // the counts at the last consumeWake
}

// Random subscriptions, messages, slot moves, stalls and lost connections never leave a
// subscriber without a wake-up, and each channel ends up subscribed on the right nodes.
// Only forbidden channels report NOPERM, each node has at most one connection and none
// after Close, and the Changed calls add up to the number of subscribed channels.
func TestRandomFaultsOfAClusterLoseNoWakeUp(t *testing.T) {
	t.Run("one server", rapid.MakeCheck(func(t *rapid.T) { rapid.SyncTest(t, checkRandomSteps(false, "")) }))
	t.Run("cluster", rapid.MakeCheck(func(t *rapid.T) { rapid.SyncTest(t, checkRandomSteps(false, "n0", "n1", "n2")) }))
	t.Run("cluster, classic and sharded", rapid.MakeCheck(func(t *rapid.T) { rapid.SyncTest(t, checkRandomSteps(true, "n0", "n1")) }))
}

// checkRandomSteps returns a property that runs random steps. At random points and at the
// end, all faults stop, and exactly the channels in use must then be subscribed.
func checkRandomSteps(both bool, names ...string) func(*rapid.T) {
	return func(t *rapid.T) {
		m := &clusterMachine{fakeCluster: newFakeCluster(names...), names: names}
		if both {
			m.classic = &fakeNode{name: "classic", conns: map[*fakeNodeConn]struct{}{}}
			m.nodes[m.classic.name] = m.classic
			m.names = append(slices.Clone(names), m.classic.name)
		}
		m.latency = time.Duration(rapid.IntRange(0, 20).Draw(t, "latency, ms"))*time.Millisecond + 137*time.Microsecond
		m.manager = m.fakeCluster.manager(Config{Changed: func(d int) { m.subscribed.Add(int64(d)) }})
		defer m.manager.Close() // so that a failure is reported instead of leaked goroutines
		for i := range 6 {
			c, n := fmt.Sprint("c", i), names[i%len(names)]
			m.channels = append(m.channels, c)
			m.owner[c], m.slotCache[c] = n, n
		}
		t.Repeat(map[string]func(*rapid.T){
			"": m.check, "subscribe": m.subscribe, "subscribe again": m.subscribe, "close": m.close, "consume a wake-up": m.consumeWake,
			"publish": m.publishOne, "kill": m.killOne, "half-open": m.halfOpenOne, "stall": m.stallOne, "resume": m.resumeOne, "move": m.moveOne,
			"forbid": m.forbidOne, "pass time": m.pass, "settle": m.settle,
		})
		m.settle(t)
		m.manager.Close()
		synctest.Wait()
		for _, n := range m.nodes {
			if len(n.conns) != 0 {
				t.Errorf("after Close: got %d connections, want none", len(n.conns))
			}
		}
		if n := m.subscribed.Load(); n != 0 {
			t.Errorf("sum of the Changed calls after Close: got %d, want 0", n)
		}
	}
}

// check verifies that each confirmed subscription with an unseen event has a wake-up.
func (m *clusterMachine) check(t *rapid.T) {
	synctest.Wait()
	for _, s := range m.subs {
		var confirmed, messages int
		m.do(func() { confirmed, messages = m.confirmed[s.channel], m.messages[s.channel] })
		// Only confirmed subscriptions are checked. The next confirmation makes up for
		// events on a connection or topic that no longer exists.
		if len(s.Wake()) == 0 && s.Confirmed() && (messages > s.messages || confirmed > s.confirmed) {
			t.Fatalf("%s: got no wake-up for %d new messages and %d new confirmations, want one", s.channel, messages-s.messages, confirmed-s.confirmed)
		}
	}
}

func (m *clusterMachine) channel(t *rapid.T) string {
	return rapid.SampledFrom(m.channels).Draw(t, "channel")
}

func (m *clusterMachine) node(t *rapid.T) *fakeNode {
	return m.nodes[rapid.SampledFrom(m.names).Draw(t, "node")]
}

func (m *clusterMachine) subscribe(t *rapid.T) {
	c := m.channel(t)
	s := &trackedSubscription{Subscription: m.manager.Subscribe(c), channel: c}
	m.do(func() { s.confirmed, s.messages = m.confirmed[c], m.messages[c] })
	m.subs = append(m.subs, s)
}

func (m *clusterMachine) drawSubscription(t *rapid.T) int {
	if len(m.subs) == 0 {
		t.Skip("there is no subscription")
	}
	return rapid.IntRange(0, len(m.subs)-1).Draw(t, "subscription")
}

func (m *clusterMachine) close(t *rapid.T) {
	i := m.drawSubscription(t)
	m.subs[i].Close()
	m.subs = slices.Delete(m.subs, i, i+1)
}

func (m *clusterMachine) consumeWake(t *rapid.T) {
	s := m.subs[m.drawSubscription(t)]
	takeWake(s.Subscription)
	m.do(func() { s.confirmed, s.messages = m.confirmed[s.channel], m.messages[s.channel] })
}

func (m *clusterMachine) publishOne(t *rapid.T) { m.publish(m.channel(t)) }
func (m *clusterMachine) killOne(t *rapid.T) {
	n := m.node(t)
	m.do(n.kill)
}

func (m *clusterMachine) halfOpenOne(t *rapid.T) {
	n := m.node(t)
	m.do(n.makeHalfOpen)
}

func (m *clusterMachine) stallOne(t *rapid.T) {
	n, how := m.node(t), rapid.IntRange(0, 2).Draw(t, "how")
	m.do(func() { n.refuses, n.stalled, n.blocked = how == 0, how > 0, how > 1 })
}

func (m *clusterMachine) resumeOne(t *rapid.T) {
	n := m.node(t)
	m.do(func() { n.refuses = false; n.resume() })
}

func (m *clusterMachine) moveOne(t *rapid.T) {
	if len(m.names) == 1 {
		t.Skip("one server")
	}
	to := m.node(t)
	if to == m.classic {
		t.Skip("the classic node has no slots")
	}
	m.move(m.channel(t), to.name)
}

// forbidOne forbids a channel or allows it again. Redis disconnects the subscribers of a
// channel that becomes forbidden.
func (m *clusterMachine) forbidOne(t *rapid.T) {
	c := m.channel(t)
	m.do(func() {
		m.forbidden[c] = !m.forbidden[c]
		for _, n := range m.nodes {
			if m.forbidden[c] {
				n.kill()
			}
		}
	})
}

func (m *clusterMachine) pass(t *rapid.T) {
	time.Sleep(time.Duration(rapid.IntRange(1, 4000).Draw(t, "ms")) * time.Millisecond) // virtual
}

// settle ends all faults, lets time pass, and compares the servers' subscriptions with
// the channels in use.
func (m *clusterMachine) settle(t *rapid.T) {
	for _, n := range m.nodes {
		m.do(func() { n.refuses = false; n.resume() })
	}
	time.Sleep(15 * time.Second) // virtual; longer than every backoff and timeout
	m.check(t)
	wanted := map[string]bool{}
	for _, s := range m.subs {
		wanted[s.channel] = !m.forbidden[s.channel]
		if s.Confirmed() == m.forbidden[s.channel] {
			t.Fatalf("%s: got confirmed %v with forbidden %v, want the opposite", s.channel, s.Confirmed(), m.forbidden[s.channel])
		}
		if err := s.Err(); redis.HasErrorPrefix(err, "NOPERM") != m.forbidden[s.channel] {
			t.Fatalf("%s: got error %v with forbidden %v, want NOPERM only if forbidden", s.channel, err, m.forbidden[s.channel])
		}
	}
	confirmed := 0
	for _, c := range m.channels {
		subscribedNodes, want := m.subscribedNodes(c), []string{m.owner[c]}
		if m.classic != nil {
			want = []string{m.classic.name, m.owner[c]}
		}
		switch {
		case !wanted[c] && len(subscribedNodes) > 0:
			t.Fatalf("%s is unused: got subscriptions on %q, want none", c, subscribedNodes)
		case wanted[c] && !slices.Equal(subscribedNodes, want):
			t.Fatalf("%s: got subscriptions on %q, want one on each of %q", c, subscribedNodes, want)
		case wanted[c]:
			confirmed += len(want)
		}
	}
	if n := m.subscribed.Load(); n != int64(confirmed) {
		t.Fatalf("sum of the Changed calls: got %d, want %d", n, confirmed)
	}
	for _, n := range m.nodes {
		if len(n.conns) > 1 {
			t.Fatalf("got %d connections to %q, want at most 1", len(n.conns), n.name)
		}
	}
}

// subscribedNodes returns the node of each connection that is subscribed to channel.
func (m *clusterMachine) subscribedNodes(channel string) (nodes []string) {
	for _, n := range m.nodes {
		for w := range n.conns {
			if w.channels[channel] {
				nodes = append(nodes, n.name)
			}
		}
	}
	slices.Sort(nodes)
	return nodes
}
