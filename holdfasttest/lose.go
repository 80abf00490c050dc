package holdfasttest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// Lose makes the holders of lock lose it, as if Redis had dropped it and they had noticed.
// When Lose returns, their holds have ended with [holdfast.ErrLost], their contexts are
// canceled, and the lock is free or belongs to the next waiter. Lose may be called from
// the function passed to Do.
//
// Given a lock or semaphore, Lose ends all of its holds, in the client and its peers.
// Given a [holdfast.Hold], it ends only that hold and those that share its owner through
// reentry. A multi lock is lost with any member, and a quorum lock with a majority.
// A hold that Client.Close has ended keeps its error, but is released too.
//
// The test fails if no client holds the lock within about a second.
func Lose(t testing.TB, lock Target) {
	t.Helper()
	var parts [][]member
	var err error
	if hold, ok := lock.(holdfast.Hold); ok {
		parts, err = partsOfHold(hold)
	} else {
		parts, err = partsOf(lock)
	}
	_, bothSides := lock.(*holdfast.ReadWriteLock)
	// During a local handoff, the lock briefly has no visible owner.
	lost := err == nil && eventually(time.Millisecond, func() (lost bool) {
		lost, err = lose(parts, bothSides)
		return lost || err != nil
	})
	if err != nil {
		t.Fatalf("holdfasttest.Lose: %v", err)
	}
	if !lost {
		t.Fatalf("holdfasttest.Lose: no client holds %q", lock.Name())
	}
	flushTelemetry(slices.Concat(parts...))
}

// flushTelemetry waits for the clients of the members' servers to log and record a loss, so
// that a test can inspect the result as soon as Lose returns.
func flushTelemetry(members []member) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, value := range clients.Range {
		c := value.(*testClient)
		if slices.ContainsFunc(members, func(m member) bool { return m.server == c.server }) {
			c.backend.Relay.Flush(ctx)
		}
	}
}

// lose ends the holds of parts and releases them in Redis. It reports whether any ended.
//
// It has the turn of every server throughout. Otherwise a waiter could acquire the lock
// before the holder has noticed the loss, or a holder that has noticed could try again and
// find the lock busy.
func lose(parts [][]member, bothSides bool) (lost bool, err error) {
	owners := map[*server][]*holding.Owner{}
	for _, m := range slices.Concat(parts...) {
		owners[m.server] = nil
	}
	byNumber := func(a, b *server) int { return cmp.Compare(a.number, b.number) }
	for _, s := range slices.SortedFunc(maps.Keys(owners), byNumber) {
		s.lock()
		defer s.unlock()
		owners[s] = s.holders()
	}

	var losers []*holding.Owner
	for _, part := range parts {
		held := 0
		for _, m := range part {
			before := len(losers)
			for _, o := range owners[m.server] {
				if m.isHeldBy(o, bothSides) {
					losers = append(losers, o)
				}
			}
			held += min(len(losers)-before, 1)
		}
		if held <= len(part)/2 {
			return false, nil
		}
	}
	for _, o := range losers {
		o.End(holding.Lost)
	}

	// Release exactly the owners that are lost now. That adds the other members of a lost
	// multi lock, and omits an owner that has just handed the lock off, whose successor
	// has the same ID.
	for s, owners := range owners {
		for _, o := range owners {
			if o.Count() == 0 && o.EndCause() == holdfast.ErrLost {
				_, releaseErr := member{o.Resource, s, o}.run(o.KeepValue(o.Resource.Driver.Release(o.Resource.Key, o.ID, 0, publish)))
				lost, err = lost || slices.Contains(losers, o), errors.Join(err, releaseErr)
			}
		}
	}
	return lost, err
}

// holders returns the owners that have a hold, of all clients of s.
func (s *server) holders() (owners []*holding.Owner) {
	for _, value := range clients.Range {
		if c := value.(*testClient); c.server == s {
			own, _ := c.owners()
			owners = append(owners, own...)
		}
	}
	return slices.DeleteFunc(owners, func(o *holding.Owner) bool { return o.Count() == 0 })
}

// isHeldBy reports whether o, an owner on the same server, holds m. The lock types need
// not match, but one side of a read/write lock does not stand for the other.
func (m member) isHeldBy(o *holding.Owner, bothSides bool) bool {
	if m.owner != nil {
		return o == m.owner
	}
	oneSide := !bothSides && m.ReadWrite
	return o.Resource.Key == m.Key && (!oneSide || o.Resource.QueueName.Side == m.QueueName.Side)
}
