package script

import (
	"slices"
	"time"
)

// maxRoundTrip is the upper bound of Sender.RoundTrip.
const maxRoundTrip = 100 * time.Millisecond

// networkJitter is the most by which round trips of the same distance are taken to differ.
const networkJitter = 3 * time.Millisecond

// A latency remembers how long a pool's recent round trips took.
type latency struct {
	// The latest round trips that did not overlap, so that a stall counts only once.
	samples   [5]time.Duration
	sampled   int       // the number of samples so far
	sampledAt time.Time // when the latest one ended

	// fastest is the shortest sample. It rises by 6 ms a minute, so that it follows a server
	// that has moved, but not one that is overloaded.
	fastest time.Duration

	// Recent slow replies distinguish a slow server from a dead connection: a call that is
	// no later than those replies is not worth sending again.
	allowed time.Duration
	until   time.Time // when allowed is forgotten
}

// record notes a round trip that has just completed. A command may have to wait for
// the work that Redis has begun and then for as much again, so twice the time is allowed.
// A quick reply changes nothing, because a saturated server sends those too, between two
// long batches.
func (l *latency) record(sent time.Time) {
	took := time.Since(sent)
	now := sent.Add(took)
	if !sent.Before(l.sampledAt) {
		l.fastest = min(took, l.fastest+now.Sub(l.sampledAt)/10_000)
		l.samples[l.sampled%len(l.samples)], l.sampledAt = took, now
		l.sampled++
	}
	if until := now.Add(2 * took); took >= stallAfter && until.After(l.until) {
		l.allowed, l.until = 2*took, until
	}
}

// RoundTrip is Latency with an upper bound, for the margins of waiting calls.
func (s *Sender) RoundTrip(key string) time.Duration { return min(s.Latency(key), maxRoundTrip) }

// Latency estimates how long an acquire of key takes. It is the median of a few recent
// round trips, so neither a stall nor a new connection distorts it. It is 0 until the
// server has replied twice.
func (s *Sender) Latency(key string) time.Duration {
	p := s.acquirePool(key)
	p.mu.Lock()
	samples, n := p.latency.samples, min(p.latency.sampled, len(p.latency.samples))
	p.mu.Unlock()
	if n < 2 {
		return 0
	}
	slices.Sort(samples[:n])
	return samples[(n-1)/2]
}

// Delay estimates how long an acquire of key, which has just completed, has waited behind
// other work. lasting is the part that the last two samples share, so a single stall does
// not count.
func (s *Sender) Delay(key string, sent time.Time) (delay, lasting time.Duration) {
	p := s.acquirePool(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	l, took := &p.latency, time.Since(sent)
	if l.sampled == 0 {
		return 0, 0
	}
	sample := func(age int) time.Duration { return l.samples[max(l.sampled-age, 0)%len(l.samples)] }
	idle := l.whenIdle()
	return took - idle, min(took, sample(1), sample(2)) - idle
}

// RecentDelay returns the longest Delay among the samples of key's server.
func (s *Sender) RecentDelay(key string) time.Duration {
	p := s.acquirePool(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Max(p.latency.samples[:]) - p.latency.whenIdle()
}

// whenIdle returns how long a reply may take without any load, which is twice the network's
// round trip. Time in a queue fluctuates, so four samples that agree show a longer distance.
func (l *latency) whenIdle() time.Duration {
	samples := l.samples
	slices.Sort(samples[:])
	if samples[3]-samples[0] < min(samples[0]/16, networkJitter) {
		return 2 * samples[0]
	}
	return 2 * l.fastest
}

// acquirePool returns the pool that sends the acquires of key.
func (s *Sender) acquirePool(key string) *workerPool {
	if s.Confirmer.Enabled() {
		return s.poolFor(key).confirming()
	}
	return s.poolFor(key)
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
//
// A call for its key's former server is always late. A frozen master may block all its workers,
// and commands that go-redis redirects after a timeout make it look merely slow.
func (c *Call) OnSchedule(left time.Duration) bool {
	p := c.pool
	p.mu.Lock()
	if c.state == callDone || c.state == callWithdrawn {
		p.mu.Unlock()
		return false
	}
	key := c.ops[0].Keys[0]
	early := !c.hasWorker || time.Since(c.waitingSince) < min(p.latency.allowance(), left)
	p.mu.Unlock()
	return early && p.sender.Topology.ServerOf(key) == p.server
}
