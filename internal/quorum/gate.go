package quorum

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// This file orders the callers that contend for a quorum lock. If a release woke them all,
// they would split the vote. Each therefore waits for one member, its gate, as it would
// for a plain lock. Having acquired that member is a turn, and counts as a vote in the
// next round.
//
// Callers choose the first busy member in the global order, so they usually meet at the same
// gate. If they do not, a caller that loses its round moves to a member of the winner. It
// keeps a turn at an earlier member for a short time, which breaks the tie between two gates.
//
// A gate only decides when a round runs. A turn is an ordinary hold with its own trust
// window, and the lock still requires a majority of those. A supervisor ends the wait if the
// gate stops replying or blocks a free lock, provided that the wait is long enough for its
// probes.

// contendedGate returns the gate at which other callers have recently waited, or nil. Going
// there first keeps the previous holder from overtaking them.
func (a *Acquisition) contendedGate() (gate *Member) {
	if a.singleAttempt {
		return nil
	}
	for _, m := range a.Members {
		if !m.TryLock() {
			continue // an earlier round is still using it
		}
		reenters := m.Claim.Reenters()
		m.Unlock()
		if reenters {
			return nil // the other callers may be waiting for this one
		}
		if m.Claim.IsContended() && !m.Claim.Lock.Server().IsUnresponsive() && m.isBetterGate(gate) {
			gate = m
		}
	}
	if gate != nil && a.pollingPolicy() != nil {
		return nil
	}
	return gate
}

// IsContended reports whether other callers have recently waited for the lock.
func (a *Acquisition) IsContended() bool { return a.contendedGate() != nil }

// chooseGate returns the best gate among the members with the given claims, or nil.
func (a *Acquisition) chooseGate(busy []*engine.Claim) (gate *Member) {
	for _, m := range a.Members {
		if slices.Contains(busy, m.Claim) && m.isBetterGate(gate) {
			gate = m
		}
	}
	return gate
}

// isBetterGate reports whether m can be a gate and is preferable to other, which may be nil.
func (m *Member) isBetterGate(other *Member) bool {
	switch {
	case m.subscribeErr != nil:
		return false
	case other == nil:
		return true
	case m.Claim.HasQueue() != other.Claim.HasQueue():
		return m.Claim.HasQueue()
	}
	return m.precedes(other)
}

func (m *Member) precedes(other *Member) bool { return m.Claim.Lock.Compare(other.Claim.Lock) < 0 }

// releaseTurns releases the call's turns, except those that precede next, which may be nil.
func (a *Acquisition) releaseTurns(next *Member) {
	a.turns = slices.DeleteFunc(a.turns, func(m *Member) bool {
		if next != nil && m.precedes(next) {
			return false
		}
		m.Claim.ReleaseAsync()
		return true
	})
}

// awaitTurn waits until it has acquired gate, the gate has proved useless, or the wait ends.
// It returns an error only if so many members refuse subscriptions that the call cannot wait.
func (a *Acquisition) awaitTurn(gate *Member) error {
	var waited bool
	var err error
	gate.Lock() // its last vote has been counted
	defer gate.Unlock()
	roundTrip := a.RoundTrip()
	options := engine.WaitOptions{Reserve: roundTrip + a.Reserve, FailFast: true}
	interrupted := group.Supervise(a.wait,
		func(ctx context.Context) { waited, err = gate.Claim.Wait(ctx, options) },
		func(ctx context.Context) bool { return a.superviseGate(ctx, gate, a.probeInterval(roundTrip)) })
	if waited || errors.Is(err, locking.ErrNotAcquired) {
		a.busy = true
		if !slices.Contains(a.busyClaims, gate.Claim) {
			a.busyClaims = []*engine.Claim{gate.Claim}
		}
	}
	if slices.ContainsFunc(a.turns, func(m *Member) bool { return m.Claim.Hold().Err() != nil }) {
		a.releaseTurns(nil)
	}
	switch {
	case err == nil:
		a.turns = append(a.turns, gate)
	case engine.IsSubscribeError(err):
		gate.subscribeErr = err
		return a.checkSubscriptions()
	default:
		gate.unansweredUntil.Store(time.Now().Add(a.longestLease).UnixNano())
		if !interrupted {
			a.backOff(roundTrip)
		}
	}
	return nil
}

// checkSubscriptions returns an error unless a majority of the members can be gates.
func (a *Acquisition) checkSubscriptions() error {
	var errs []error
	for _, m := range a.Members {
		if m.subscribeErr != nil {
			errs = append(errs, m.subscribeErr)
		}
	}
	if len(a.Members)-len(errs) >= a.Majority {
		return nil
	}
	return backend.WithContextError(a.ctx, errors.Join(errs...))
}

// RoundTrip estimates how long a majority of the servers takes to reply.
func (a *Acquisition) RoundTrip() time.Duration {
	trips := make([]time.Duration, len(a.Members))
	for i, m := range a.Members {
		trips[i] = m.Claim.RoundTrip()
	}
	return group.NthLargest(trips, a.Majority)
}

// probeInterval returns how often a gate is probed, and how long it has to reply. Leaving a
// useless gate takes up to three probes, so a short wait needs short intervals.
func (a *Acquisition) probeInterval(roundTrip time.Duration) time.Duration {
	interval := roundTimeout(a.Lease)
	if deadline, limited := a.wait.Deadline(); limited {
		left := time.Until(deadline)
		if a.options.Bounded {
			left = min(left, a.options.Wait) // the deadline may be that of the first attempt
		}
		interval = min(interval, max(left/5, 4*roundTrip, backend.MinPollInterval))
	}
	return interval
}

// superviseGate returns true as soon as the call should leave gate and run a round, and false
// when ctx is done. It sends one request per interval while the gate changes hands. Behind a
// long hold, it sleeps until another member is released, for at most 5 s.
func (a *Acquisition) superviseGate(ctx context.Context, gate *Member, interval time.Duration) bool {
	others := slices.DeleteFunc(slices.Clone(a.Members), func(m *Member) bool { return m == gate })
	var previous string // the gate's holder
	var before []string // the holders of the others, while the gate's has not changed
	for group.Sleep(ctx, interval) {
		a.releaseTurns(nil)
		holder, err := gate.holder(ctx, interval)
		switch {
		case ctx.Err() != nil:
			return false
		case err != nil:
			gate.Claim.Lock.Server().SetUnresponsive(true)
			return true
		case countUnresponsive(others) >= a.Majority:
			return true // or each call ahead would keep the gate for a round's timeout
		case holder == "" || holder != previous:
			previous, before = holder, nil
			continue
		}
		holders, errs := group.Parallel(others, func(m *Member) (string, error) {
			m.Claim.Subscribe(a.wake)
			return m.holder(ctx, interval)
		})
		released, failed := 0, 0
		for i, err := range errs {
			if err != nil {
				failed++
			} else if holders[i] == "" || before != nil && holders[i] != before[i] {
				released++
			}
		}
		switch before = holders; {
		case ctx.Err() != nil:
			return false
		case released >= a.Majority:
			if a.gateWasReleased(ctx, gate, holder, interval) {
				continue
			}
			gate.Claim.AvoidQueue() // or the client's next calls would wait here too
			return true
		case failed >= a.Majority:
			return true // the round reports the outage
		case released+failed < a.Majority:
			select {
			case <-a.wake:
			case <-time.After(backend.FallbackPollInterval):
			case <-ctx.Done():
			}
		}
	}
	return false
}

func countUnresponsive(members []*Member) (n int) {
	for _, m := range members {
		if m.Claim.Lock.Server().IsUnresponsive() {
			n++
		}
	}
	return n
}

// gateWasReleased reads the gate again, because holder may have released all members between
// the two reads of a probe. If the wait ends first, it returns false. Calls with such a wait
// would otherwise never leave a stale gate.
func (a *Acquisition) gateWasReleased(ctx context.Context, gate *Member, holder string, timeout time.Duration) bool {
	latest, err := gate.holder(ctx, timeout)
	if err != nil {
		return ctx.Err() != nil && a.wait.Err() == nil // the call has its turn
	}
	return latest != holder
}

// holder returns the owner that holds the member, or "" if it is free. If the ACL does not
// permit reading the owner, all holders look the same.
func (m *Member) holder(ctx context.Context, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	owner, err := engine.OwnerOf(ctx, m.Claim.Lock)
	if script.IsPermissionDenied(err) {
		owner = "unknown"
		_, err = m.Claim.Lock.RemainingTTL(ctx)
	}
	if errors.Is(err, locking.ErrNotHeld) {
		return "", nil
	}
	return owner, err
}
