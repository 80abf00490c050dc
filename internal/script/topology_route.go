package script

import (
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"
)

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

// verifyRoute returns an error unless a pipeline through to stores the given keys where
// all other commands find them, and on the server that has the marker. The prefixes that
// it accepts stay verified for the life of the client.
func (t *Topology) verifyRoute(to processor, marker string, keys []string) (err error) {
	var verified []string
	switch {
	case len(keys) == 0:
	case t.cluster != nil:
		verified, err = t.verifyClusterHooks(marker, keys)
	default:
		verified, err = t.verifySingleServer(to, marker, keys)
	}
	switch {
	case t.IsProxied(): // the probes for batching may have found it too
		return errProxy
	case t.cluster == nil && t.UsesSlots():
		return errClusterNode
	case t.hooks.Load() == pipelinesUnsafe:
		return errPipelineHook
	case err != nil:
		return err
	}
	if len(verified) > 0 {
		t.probes.mu.Lock() // so that concurrent additions are not lost
		defer t.probes.mu.Unlock()
		t.verified.Store(t.verified.Load().with(verified))
	}
	return nil
}

// verifySingleServer probes the endpoint, and returns the keys that the ACL permits.
func (t *Topology) verifySingleServer(to processor, marker string, keys []string) (verified []string, err error) {
	space, keys := keySpace{like: marker}, append(slices.Clip(keys), marker)
	// If everything but HELLO works several times in a row, that is not an outage.
	for range 3 {
		verified, err = t.probeAndLearn(to, &space, keys)
		if !errors.Is(err, errHelloFailed) || !ConnectionLost(err) {
			return verified, explainRefusal("probe for a proxy", unwrapTransient(err))
		}
	}
	return nil, errProxy
}

// verifyClusterHooks checks that the hooks of the cluster client leave keys unchanged,
// because a node's own client bypasses them. It returns the keys that the ACL permits.
func (t *Topology) verifyClusterHooks(marker string, keys []string) (verified []string, err error) {
	if err := t.checkPipelines(t.rdb, marker); err != nil {
		return nil, err
	}
	echoes := make([]*command, len(keys))
	for i, key := range keys {
		echoes[i] = t.echoCommand(key)
	}
	process(t.background, t.rdb, echoes...)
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

// unverified returns the keys of the locks in a batch whose prefixes verifyRoute has not
// accepted. Proxies and hooks may treat prefixes differently.
func (t *Topology) unverified(batch []*Call) (keys []string) {
	verified := t.verified.Load()
	for _, c := range batch {
		keys = appendUncovered(keys, c.ops, verified)
	}
	return keys
}

func appendUncovered(keys []string, ops []Op, e *evidence) []string {
	for i := range ops {
		if op := &ops[i]; op.members != nil {
			keys = appendUncovered(keys, op.members, e)
		} else if !e.covers(op.Keys[0]) {
			keys = append(keys, op.Keys[0])
		}
	}
	return keys
}
