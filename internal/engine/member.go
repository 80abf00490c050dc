package engine

import (
	"cmp"
	"context"
	"strings"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
)

// This file has the methods that multi locks and quorum locks use to batch, deduplicate
// and order their members.

// CanShareCall reports whether two locks can be sent in one script call, as TryAcquireAll
// and ForceUnlock require.
func (l *Lock) CanShareCall(other *Lock) bool {
	return l.engine == other.engine && l.engine.Backend.Topology.CanShareCall(l.resource.Key, other.resource.Key)
}

// AwaitProbe waits briefly until it is known whether these locks, which must belong to
// one client, can share a call. Until then CanShareCall reports false, which is safe but
// makes their operations non-atomic.
func AwaitProbe(ctx context.Context, locks []*Lock) {
	e := locks[0].engine
	if len(locks) == 1 || e.Backend.Running.Err() != nil {
		return
	}
	keys := make([]string, len(locks))
	for i, l := range locks {
		keys[i] = l.resource.Key
	}
	e.Backend.Topology.AwaitProbe(ctx, e.Backend.Closed, keys)
}

// UsesSlots reports whether the lock's deployment is known to distribute keys by slot.
func (l *Lock) UsesSlots() bool { return l.engine.Backend.Topology.UsesSlots() }

// Server returns the Redis deployment that stores the lock.
func (l *Lock) Server() *backend.Server { return l.engine.Backend.Server }

// Owns reports whether held is a hold of this lock.
func (l *Lock) Owns(held holding.MemberHold) bool { return l.resource.Owns(held) }

// HasOwnerIn reports whether c has an owner of this lock.
func (l *Lock) HasOwnerIn(c holding.OwnerLookup) bool { return c.Value(l.resource.ContextKey) != nil }

// SameClient reports whether two locks belong to the same client.
func (l *Lock) SameClient(other *Lock) bool { return l.engine == other.engine }

// Key returns a comparable value that is equal for all locks with the same client and
// Redis key.
func (l *Lock) Key() any {
	if l.engine == nil {
		return nil
	}
	return holding.ContextKey{Backend: l.engine.Backend, Key: l.resource.Key}
}

// Same reports whether two locks have the same client, key and lock type.
func (l *Lock) Same(other *Lock) bool {
	return l.engine == other.engine && l.resource.Key == other.resource.Key && l.Kind() == other.Kind()
}

// Kind returns the name of the lock type.
func (l *Lock) Kind() string { return l.traits.Kind }

// ConfigError returns the error that makes every call on the lock fail, or nil.
func (l *Lock) ConfigError() error { return l.err }

// OnClose arranges for f to run on its own goroutine when the client is closed. stop
// cancels that, as with [context.AfterFunc].
func (l *Lock) OnClose(f func()) (stop func() bool) {
	return context.AfterFunc(l.engine.Backend.Running, f)
}

// MemberError wraps err with the lock's name and server. The server is included because
// the members of a quorum lock may all have the same name. It returns nil if err is nil.
func (l *Lock) MemberError(err error) error {
	return backend.WithMember(l.Name(), l.engine.Backend.Server.MemberError(l.Name(), err))
}

// Compare orders locks by server name, cluster slot and key. The order is the same in all
// processes that use the same server addresses. Ties are broken by the order in which the
// clients were created, because a Sentinel client exposes neither its sentinels nor its
// master's name.
func (l *Lock) Compare(other *Lock) int {
	if n := strings.Compare(l.Server().Name, other.Server().Name); n != 0 {
		return n
	}
	key, otherKey := l.resource.Key, other.resource.Key
	// If two clients reach one cluster through a proxy, only one of them may have
	// detected the cluster so far.
	if l.UsesSlots() || other.UsesSlots() {
		if n := keys.Slot(key) - keys.Slot(otherKey); n != 0 {
			return n
		}
	}
	if n := strings.Compare(key, otherKey); n != 0 {
		return n
	}
	return cmp.Compare(l.Server().Number, other.Server().Number)
}
