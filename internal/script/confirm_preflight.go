package script

import (
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file decides whether operations that need confirmation are sent at all. Without
// it, a deployment that can confirm nothing would take locks and roll them back forever,
// and one that separates a pipeline would confirm locks that are not safe.

// admit fails the operations of a batch that cannot be confirmed. It reports whether any
// are left.
func (f *Confirmer) admit(to processor, batch []*Call) (left bool) {
	if key, found := heedingKey(batch); found {
		f.stateOf(f.topology.ServerOf(key)).tried.Store(sinceEpoch(time.Now()))
	}
	p, err := f.primaryFor(to, batch[0].ops[0].Keys[0])
	var refused refusal
	if err == nil {
		refused, err = f.preflight(p, f.topology.unverified(batch), batch)
	}
	var moved map[string]bool
	switch {
	case err != nil:
		if f.topology.reloadSlotsAfter(err); ClassOf(err) == Refused {
			// Even a permanent refusal is only that of one node. The operations are not
			// sent, so no redirect would show that their slots have left it.
			f.topology.ReloadSlots()
		}
		err = unsentBecause(err)
	case refused != refusal{}:
		moved = f.movedFrom(p, grantKeys(batch))
	}
	for _, c := range batch {
		for i := range c.ops {
			switch reason := refused.beforeSending(&c.ops[i]); {
			case err != nil:
				c.Replies[i].Err = err
			case reason != nil && !moved[c.ops[i].Keys[0]]:
				c.Replies[i].Err = unsent{reason}
			default:
				left = true
			}
		}
	}
	return left
}

// grantKeys returns the first key of each acquire for a new owner.
func grantKeys(batch []*Call) (keys []string) {
	for _, c := range batch {
		for i := range c.ops {
			if c.ops[i].trust == trustGrant {
				keys = append(keys, c.ops[i].Keys[0])
			}
		}
	}
	return keys
}

// preflight returns an error unless the witness and WAIT work on p, and reach the same
// server as the given keys. refused is why p grants none of the batch's new locks, if so.
// It sends nothing in the steady state. Its witness starts the marker.
//
// A delay that the client remembers is only a reason to ask again. Another server may have
// the address by now, whose delay has ended, or starts only with this witness.
func (f *Confirmer) preflight(p *primary, keys []string, batch []*Call) (refused refusal, err error) {
	ctx, wasReady := f.topology.background, p.ready.Load()
	var grants []string
	if p.mayRefuse() || p.replaced.Load() {
		grants = grantKeys(batch)
	}
	if !wasReady || len(grants) > 0 {
		w := f.newWitness(p, confirms)
		witness := w.command(ctx)
		process(ctx, p.to, witness)
		if _, refused, err = f.readWitness(w, witness); err != nil {
			return refusal{}, err
		}
	}
	if err := f.topology.verifyRoute(p.to, p.marker, keys); err != nil {
		return refusal{}, err
	}
	if !wasReady && f.WaitsForReplicas() {
		// This comes last, because a proxy may close the connection on WAIT.
		wait := newCommand(ctx, "wait", 0, 1)
		if process(ctx, p.to, wait); wait.Err() != nil {
			return refusal{}, explainWaitError(wait.Err())
		}
	}
	var delay *RecoveryError
	if refused.delay != nil && !errors.As(refused.delay, &delay) {
		return refused, nil // the marker has not started
	}
	if !wasReady {
		p.ready.Store(true)
	}
	if len(grants) > 0 && p.replaced.Load() {
		// The endpoint may have become a proxy. Renewals do not depend on this probe,
		// because it can fail where they work, as at maxmemory.
		if err := f.topology.verifyRoute(p.to, p.marker, grants); err != nil {
			return refusal{delay: err}, nil
		}
		p.replaced.Store(false)
	}
	return refused, nil
}

// Check verifies that a primary can confirm locks, and starts its marker.
// node is nil unless the client is a cluster client. recovering is why the server grants
// no new locks yet, if so. Only the Redis client's own timeouts bound the call.
func (f *Confirmer) Check(node *redis.Client) (recovering, err error) {
	var p *primary
	if node == nil {
		p, err = f.primaryFor(f.topology.rdb, "")
	} else {
		p, err = f.primaryOn(node)
	}
	if errors.Is(err, errNoMarker) && !f.mapsLocksTo(node) {
		return nil, nil
	}
	if err == nil {
		_, err = f.preflight(p, []string{p.marker}, nil)
	}
	if err != nil {
		return nil, err
	}
	v := f.processWitnessed(f.topology.background, p, nil)
	return v.delay, v.err
}
