package locktest

import (
	"cmp"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// An inspector reads and changes one lock's keys directly, on all its servers.
type inspector struct {
	f       *fixture
	name    string
	servers []redis.UniversalClient
	names   []string
}

func (f *fixture) inspect(name string) *inspector {
	r := &inspector{f: f, name: name, names: f.kind.names(name)}
	for _, dial := range f.dials {
		rdb := dial()
		f.Cleanup(func() { _ = rdb.Close() })
		r.servers = append(r.servers, rdb)
	}
	return r
}

// countKeys returns how many of the members' keys exist, with prefix before each name.
func (r *inspector) countKeys(prefix string) (n int) {
	for _, rdb := range r.servers {
		for _, name := range r.names {
			exists, err := rdb.Exists(r.f.ctx(), r.f.key(prefix+name)).Result()
			if err != nil {
				r.f.Error(err)
			}
			n += int(exists)
		}
	}
	return n
}

// keysWhenHeld returns how many keys exist while the lock is held.
func (r *inspector) keysWhenHeld() int { return len(r.servers) * len(r.names) }

// loseLock deletes just enough keys to lose the lock: one member, on a majority of the
// servers. It first waits for all keys, because a quorum lock's last acquires may still
// be in flight.
func (r *inspector) loseLock() {
	r.f.Helper()
	redistest.Eventually(r.f.T, 2*time.Second, "all members have their keys", func() bool { return r.countKeys("") == r.keysWhenHeld() })
	r.f.ledger.allowOverlap(r.name)
	for _, rdb := range r.servers[:len(r.servers)/2+1] {
		if err := rdb.Del(r.f.ctx(), r.f.key(r.names[len(r.names)-1])).Err(); err != nil {
			r.f.Fatal(err)
		}
	}
}

// wantNoKeys checks that the lock's keys are removed. A single lock in virtual time must
// have none already. Otherwise it waits, because members can be released in the
// background.
func (r *inspector) wantNoKeys() {
	r.f.Helper()
	if r.f.kind.Group == "" && simnet.Virtual() {
		if r.countKeys("") != 0 {
			r.f.Error("got the lock's key, want none")
		}
		return
	}
	r.f.awaitCleanup(r.name)
}

// awaitSubscriber waits until a waiter's subscription has reached the server.
func (r *inspector) awaitSubscriber() {
	r.f.Helper()
	r.f.needsPubSub()
	redistest.Eventually(r.f.T, 10*time.Second, "a waiter subscribes", func() bool { return r.subscribers() > 0 })
}

// subscribers counts the lock's channels that have a subscriber.
func (r *inspector) subscribers() (n int) {
	for _, rdb := range r.servers {
		for _, name := range r.names {
			n += subscribers(r.f, rdb, cmp.Or(r.f.kind.Channel, "redisson_lock__channel")+":{"+r.f.backend.NamePrefix+name+"}")
		}
	}
	return n
}

func subscribers(f *fixture, rdb redis.UniversalClient, channel string) (n int) {
	ctx := f.ctx()
	if cluster, ok := rdb.(*redis.ClusterClient); ok && cluster.Options().ClusterSlots == nil {
		node, err := cluster.MasterForKey(ctx, channel)
		if err != nil {
			f.Fatal(err)
		}
		return len(node.PubSubShardChannels(ctx, channel+"*").Val()) + len(node.PubSubChannels(ctx, channel+"*").Val())
	}
	return len(rdb.PubSubChannels(ctx, channel+"*").Val())
}

// shortestTTL returns the smallest TTL among the members' keys.
func (r *inspector) shortestTTL() (left time.Duration) {
	for _, name := range r.names {
		ttl, err := r.servers[0].PTTL(r.f.ctx(), name).Result()
		if err != nil {
			r.f.Error(err)
		}
		if left == 0 || ttl < left {
			left = ttl
		}
	}
	return left
}
