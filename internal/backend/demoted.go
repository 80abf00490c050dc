package backend

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// This file repeats a call that a replica has refused. When an address moves to a new master,
// the old one may keep its connections open. go-redis discards one with each READONLY, and dials
// only when none is left. So the call tries once more than the pool has connections.
//
// The refused send was not executed, so this is a retry that the caller could make itself, and
// is safe even for operations that must not be executed twice. The result lists the unanswered
// sends of all tries.
//
// A cluster node replies MOVED with its own address instead, and go-redis tries only a few
// connections. It may have lost the reply to one of those tries, so only a call that may have
// duplicates is repeated.

// replicaMemory is how long calls are not repeated after new connections have been refused too.
// Otherwise each call would replace the whole pool for as long as the server is read-only.
const replicaMemory = time.Second

// replicas records when each server last refused all tries of a call.
type replicas struct {
	mu    sync.Mutex
	found map[string]time.Time // by script.Topology.ServerOf
}

func (r *replicas) add(server string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.found == nil {
		r.found = map[string]time.Time{}
	}
	r.found[server] = time.Now()
}

func (r *replicas) contains(server string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.found[server]) < replicaMemory
}

// await is awaitReply, except that it starts again after a refusal by a replica.
func (b *Backend) await(
	ctx, hookCtx context.Context, stop <-chan struct{},
	first *script.Call, lastStart, deadline time.Time, once bool, ops []script.Op,
) Result {
	result := b.awaitReply(ctx, hookCtx, stop, first, lastStart, deadline, once, ops)
	conn, key, end := script.AnyConnection, ops[0].Keys[0], deadline
	refused := func() bool {
		return result.Replies[0].Err != nil &&
			(script.RefusedByReplica(result.Replies) || !once && script.RedirectedInPlace(result.Replies, b.Topology.ServerOf(key)))
	}
	if !refused() {
		return result
	}
	if once {
		conn = script.VerifiedConnection
	}
	if own, has := ctx.Deadline(); has && own.Before(end) {
		end = own
	}
	// Holders have only the grace period to find a new master, so their witness always tries.
	server, urgent := b.Topology.ServerOf(key), ops[0].IsWitness()
	var took time.Duration
	for range b.Sender.Connections(key) + 1 {
		// A try that is cut short would turn the refusal into an unknown outcome.
		if ctx.Err() != nil || IsClosed(stop) || time.Until(end) <= 2*took || !urgent && b.replicas.contains(server) {
			return result
		}
		start, call := time.Now(), b.Sender.StartContext(hookCtx, conn, ops...)
		result = result.followedBy(b.awaitReply(ctx, hookCtx, stop, call, start, deadline, once, ops))
		if !refused() {
			return result
		}
		took = time.Since(start)
	}
	if !urgent { // or the periodic witness would keep calls from ever trying
		b.replicas.add(server)
	}
	return result
}

// followedBy combines a refusal with the result of the next try.
func (r Result) followedBy(next Result) Result {
	switch err := next.Replies[0].Err; {
	case !errors.Is(err, ErrNoReply) && !script.ConnectionLost(err):
	case len(next.Unanswered) == 0: // not sent
		return r
	default:
		// The refusal is only text, because it would mean that nothing was executed.
		next.Replies = script.Failed(len(next.Replies), fmt.Errorf("%w; previous error: %v", err, r.Replies[0].Err))
	}
	next.Unanswered = append(r.Unanswered, next.Unanswered...)
	return next
}
