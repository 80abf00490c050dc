package script

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/redis/go-redis/v9"
)

// This file decides whether operations that need confirmation are sent at all. Without
// it, a deployment that can confirm nothing would take locks and roll them back forever,
// and one that separates a pipeline would confirm locks that are not safe.

// admit fails the operations of a batch that cannot be confirmed. It reports whether any
// are left.
func (s *Sender) admit(to processor, batch []*Call) (left bool) {
	p, err := s.primaryFor(to, batch[0].ops[0].Keys[0])
	var noGrants error
	if err == nil {
		noGrants, err = s.preflight(p, s.routes.unverified(batch), batch)
	}
	var moved map[string]bool
	switch {
	case err != nil:
		if s.reloadSlots(err); s.cluster != nil && ClassOf(err) == Refused {
			// Even a permanent refusal is only that of one node. The operations are not
			// sent, so no redirect would show that their slots have left it.
			s.cluster.ReloadState(s.BackgroundContext)
		}
		if ConnectionLost(err) {
			err = unwritten{unsent{err}}
		} else {
			err = unsent{explainUnauthenticated(err)}
		}
	case noGrants != nil:
		moved = s.movedFrom(p, grantKeys(batch))
	}
	for _, c := range batch {
		for i := range c.ops {
			switch op := &c.ops[i]; {
			case err != nil:
				c.Replies[i].Err = err
			case noGrants != nil && op.trust == trustGrant && !moved[op.Keys[0]]:
				c.Replies[i].Err = unsent{noGrants}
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
// server as the given keys. noGrants is why p grants none of the batch's new locks, if so.
// It sends nothing in the steady state. Its witness starts the marker.
//
// A delay that the client remembers is only a reason to ask again. Another server may have
// the address by now, whose delay has ended, or starts only with this witness.
func (s *Sender) preflight(p *primary, keys []string, batch []*Call) (noGrants, err error) {
	ctx, wasReady := s.BackgroundContext, p.ready.Load()
	var grants []string
	if p.isRecovering() || p.replaced.Load() {
		grants = grantKeys(batch)
	}
	if !wasReady || len(grants) > 0 {
		witness := s.witnessCommand(ctx, p)
		process(ctx, p.to, witness)
		if _, noGrants, err = s.readWitness(p, witness); err != nil {
			return nil, err
		}
	}
	if err := s.verifyRoute(p, keys); err != nil {
		return nil, err
	}
	if !wasReady && s.WaitsForReplicas() {
		// This comes last, because a proxy may close the connection on WAIT.
		wait := newCommand(ctx, "wait", 0, 1)
		if process(ctx, p.to, wait); wait.Err() != nil {
			return nil, explainWaitError(wait.Err())
		}
	}
	var delay *RecoveryError
	if noGrants != nil && !errors.As(noGrants, &delay) {
		return noGrants, nil // the marker has not started
	}
	if !wasReady {
		p.ready.Store(true)
	}
	if len(grants) > 0 && p.replaced.Load() {
		// The endpoint may have become a proxy. Renewals do not depend on this probe,
		// because it can fail where they work, as at maxmemory.
		if err := s.verifyRoute(p, grants); err != nil {
			return err, nil
		}
		p.replaced.Store(false)
	}
	return noGrants, nil
}

// Why a route is unsafe. These errors have the class Refused.
var (
	errProxy error = replyError("WithRecoveryDelay and WithReplicaAcks do not work through a proxy, " +
		"which may send a lock and its confirmation to different servers or connections")
	errClusterNode error = replyError("WithRecoveryDelay and WithReplicaAcks need a cluster client " +
		"for a server that enforces cluster slots")
	errClusterHook error = replyError("WithRecoveryDelay and WithReplicaAcks do not work with a hook " +
		"that rewrites the keys of a cluster client; use WithNameMapper instead")
	errPipelineHook error = replyError("WithRecoveryDelay and WithReplicaAcks do not work with a hook " +
		"that rewrites the keys of pipelines and single commands differently")
)

// verifyRoute returns an error unless a pipeline through p.to stores the given keys where
// all other commands find them, and on the server that has the marker.
func (s *Sender) verifyRoute(p *primary, keys []string) (err error) {
	var verified []string
	switch {
	case len(keys) == 0:
	case s.cluster != nil:
		verified, err = s.verifyClusterHooks(p, keys)
	default:
		verified, err = s.verifySingleServer(p, keys)
	}
	switch {
	case s.layout.proxied.Load(): // the probes for batching may have found it too
		return errProxy
	case s.cluster == nil && s.IsCluster():
		return errClusterNode
	case s.pipelines.Load() == pipelinesUnsafe:
		return errPipelineHook
	case err != nil:
		return err
	}
	s.routes.add(verified)
	return nil
}

// verifySingleServer probes the endpoint, and returns the keys that the ACL permits.
func (s *Sender) verifySingleServer(p *primary, keys []string) (verified []string, err error) {
	space, keys := keySpace{like: p.marker}, append(slices.Clip(keys), p.marker)
	// If everything but HELLO works several times in a row, that is not an outage.
	for range 3 {
		if verified, err = s.probe(p.to, space, keys); space.narrow(err) {
			verified, err = s.probe(p.to, space, keys)
		}
		s.layout.learn(err)
		if !errors.Is(err, errHelloFailed) || !ConnectionLost(err) {
			return verified, explainRefusal("probe for a proxy", unwrapTransient(err))
		}
	}
	return nil, errProxy
}

// verifyClusterHooks checks that the hooks of the cluster client leave keys unchanged,
// because a node's own client bypasses them. It returns the keys that the ACL permits.
func (s *Sender) verifyClusterHooks(p *primary, keys []string) (verified []string, err error) {
	if err := s.checkPipelines(s.rdb, p.marker); err != nil {
		return nil, err
	}
	echoes := make([]*command, len(keys))
	for i, key := range keys {
		echoes[i] = s.echoCommand(key)
	}
	process(s.BackgroundContext, s.rdb, echoes...)
	for i, echo := range echoes {
		switch key, err := echo.Text(); {
		case redis.HasErrorPrefix(err, "NOPERM"): // the operation will report it
		case err != nil:
			return nil, fmt.Errorf("holdfast: check the hooks of the cluster client: %w", err)
		case key != keys[i]:
			return nil, errClusterHook
		default:
			verified = append(verified, key)
		}
	}
	return verified, nil
}

// verifiedRoutes is the set of key prefixes that verifyRoute has accepted. Proxies and
// hooks may treat prefixes differently. As for evidence, maxPrefixes stand for all keys.
type verifiedRoutes struct {
	mu       sync.RWMutex
	prefixes map[string]bool
}

// unverified returns the keys of the locks in a batch whose prefixes are not in the set.
func (r *verifiedRoutes) unverified(batch []*Call) (keys []string) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(r.prefixes) >= maxPrefixes {
		return nil
	}
	for _, c := range batch {
		for i := range c.ops {
			keys = r.appendUnverified(keys, &c.ops[i])
		}
	}
	return keys
}

func (r *verifiedRoutes) appendUnverified(keys []string, op *Op) []string {
	for i := range op.members {
		keys = r.appendUnverified(keys, &op.members[i])
	}
	if op.members == nil && !r.prefixes[prefix(op.Keys[0])] {
		keys = append(keys, op.Keys[0])
	}
	return keys
}

func (r *verifiedRoutes) add(keys []string) {
	if len(keys) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.prefixes == nil {
		r.prefixes = map[string]bool{}
	}
	for _, key := range keys {
		r.prefixes[prefix(key)] = true
	}
}
