package engine

import (
	"cmp"
	"context"
	"strings"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/locking"
)

// What follows is what locks are asked that are members of others: what goes together, what is
// the same, and in which order they are acquired.

// Together tells whether two locks can be asked for in one Ask.
func (l *Lock) CanShareCall(other *Lock) bool {
	return l.engine == other.engine && l.engine.Sender.CanShareCall(l.resource.Key, other.resource.Key)
}

// AwaitProbe waits briefly until it is known whether these locks of one client are
// Together. Until then they are not, which is safe but makes their operations non-atomic.
func AwaitProbe(ctx context.Context, locks []*Lock) {
	e := locks[0].engine
	if len(locks) == 1 || e.Running.Err() != nil {
		return
	}
	keys := make([]string, len(locks))
	for i, l := range locks {
		keys[i] = l.resource.Key
	}
	e.Sender.AwaitProbe(ctx, e.Closed, keys)
}

// Slots tells whether the lock's server is known to be a cluster.
func (l *Lock) IsCluster() bool { return l.engine.Sender.IsCluster() }

// Server is where the lock is.
func (l *Lock) Server() *backend.Server { return l.engine.Server }

// Owns tells whether a hold is one of this lock.
func (l *Lock) Owns(held holding.MemberHold) bool { return l.resource.Owns(held) }

// Carries tells whether an owner is one of this lock.
func (l *Lock) HasOwnerIn(c holding.OwnerLookup) bool { return c.Value(l.resource.ContextKey) != nil }

// OneClient tells whether two locks are of one client.
func (l *Lock) SameClient(other *Lock) bool { return l.engine == other.engine }

// Key is the same for all locks of one client and one key in Redis, and can be compared with ==.
func (l *Lock) Key() any {
	if l.engine == nil {
		return nil
	}
	return holding.ContextKey{Backend: l.engine.Backend, Key: l.resource.Key}
}

// Same tells whether two locks are the same one: of one client, one key, one kind.
func (l *Lock) Same(other *Lock) bool {
	return l.engine == other.engine && l.resource.Key == other.resource.Key && l.Kind() == other.Kind()
}

// Single is the lock itself; a type that has one inside is a single lock too.
func (l *Lock) Single() *Lock { return l }

// Single is the one lock that a Lock is, or nil if it is several, or none of ours.
func Single(l locking.Lock) *Lock {
	if single, is := l.(interface{ Single() *Lock }); is {
		return single.Single()
	}
	return nil
}

// Members are those of a part of a group: a single lock is its own.
func (l *Lock) Members() []*Lock { return []*Lock{l} }

// Kind is the driver's name.
func (l *Lock) Kind() string { return l.driver.Kind() }

// Queues tells whether waiters of the lock stand in a queue in Redis.
func (l *Lock) IsFair() bool {
	_, ok := l.driver.(FairQueueDriver)
	return ok
}

// Impossible is why no call of the lock is possible, or nil.
func (l *Lock) ConfigError() error { return l.err }

// OnClose has f called on a goroutine of its own when the client closes, unless it is
// stopped before.
func (l *Lock) OnClose(f func()) (stop func() bool) { return context.AfterFunc(l.engine.Running, f) }

// MemberError says which of several locks an error is about: by name, and by server, as those
// of a quorum lock may all have one name. It is nil if err is.
func (l *Lock) MemberError(err error) error { return l.engine.Server.MemberError(l.Name(), err) }

// Compare orders locks the same way in all processes that name their servers alike: by
// server, slot and key. Servers of one name are ordered as their clients were made: a client
// behind sentinels does not tell which ones these are, or the name of its master.
func (l *Lock) Compare(other *Lock) int {
	if n := strings.Compare(l.Server().Name, other.Server().Name); n != 0 {
		return n
	}
	key, otherKey := l.resource.Key, other.resource.Key
	if l.IsCluster() || other.IsCluster() { // of two clients of one cluster behind a proxy only one may know it yet
		if n := keys.Slot(key) - keys.Slot(otherKey); n != 0 {
			return n
		}
	}
	if n := strings.Compare(key, otherKey); n != 0 {
		return n
	}
	return cmp.Compare(l.Server().Number, other.Server().Number)
}
