package quorum

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/group"
)

// This file derives timeouts from the lease and the servers' round trips.
//
// Exclusion depends on none of them. However late a reply is accepted, the member's trust
// window counts from when its acquire was sent.

const (
	// MaxRoundTimeout is the longest that a round waits for a minority of the servers.
	MaxRoundTimeout = 500 * time.Millisecond

	// jitter is a difference between two round trips that scheduling alone can cause.
	jitter = 3 * time.Millisecond
)

// A pace is how long the servers take to reply to this client. It is zero until they have.
type pace struct {
	majority time.Duration // the fastest majority
	slowest  time.Duration
}

func (a *Acquisition) pace() pace {
	latencies := make([]time.Duration, 0, 8) // on the stack
	for _, m := range a.Members {
		// The estimate of an unresponsive server dates from before its failure.
		if l := m.Claim.Latency(); l > 0 && !m.Claim.Lock.Server().IsUnresponsive() {
			latencies = append(latencies, l)
		}
	}
	if len(latencies) == 0 {
		return pace{}
	}
	slices.Sort(latencies)
	return pace{latencies[min(a.Majority, len(latencies))-1], latencies[len(latencies)-1]}
}

// isSlow reports whether m takes more than twice as long as the majority. With that factor,
// clients next to three servers cannot each find a different one slow, because no route is
// longer than the other two together.
func (p pace) isSlow(m *Member) bool { return m.Claim.Latency() > p.majority+max(p.majority, jitter) }

// IsSlow reports whether waiting for m would make the call much slower than its majority.
func (a *Acquisition) IsSlow(m *Member) bool { return a.pace().isSlow(m) }

func (a *Acquisition) hasSlowMember() bool { return slices.ContainsFunc(a.Members, a.pace().isSlow) }

// timeout returns how long a round waits for a minority. It is a small part of the lease, so
// that an unresponsive server does not use up the validity, unless a server is distant.
func (p pace) timeout(lease time.Duration) time.Duration {
	return min(max(lease/20, 100*time.Millisecond, 4*p.slowest), MaxRoundTimeout, lease/2)
}

// majorityTimeout returns how long a round waits for the replies of a majority.
func majorityTimeout(lease time.Duration) time.Duration { return min(lease/2, backend.ReplyTimeout) }

// RoundTrip estimates how long a majority of the servers takes to reply, with the upper bound
// of [engine.Claim.RoundTrip].
func (a *Acquisition) RoundTrip() time.Duration {
	trips := make([]time.Duration, len(a.Members))
	for i, m := range a.Members {
		trips[i] = m.Claim.RoundTrip()
	}
	return group.NthLargest(trips, a.spare()+1)
}

// timeForRound returns how much of its wait a call must have left after its turn. If a stale
// member makes the majority depend on a slow server, an overloaded lock would otherwise give
// every turn to a call that cannot finish. A call with too short a wait for that server assumes
// that the member is free again, because only a round can show that it is.
func (a *Acquisition) timeForRound() time.Duration {
	mayBeStale := func(m *Member) bool { h, _ := m.history(); return h.outOfTurn }
	var slowest time.Duration // unlike in a pace, also if a round ended before its reply
	for _, m := range a.Members {
		slowest = max(slowest, m.Claim.Latency())
	}
	if slowest < a.timeLeft()/2 && slices.ContainsFunc(a.Members, mayBeStale) {
		return slowest
	}
	return a.RoundTrip()
}
