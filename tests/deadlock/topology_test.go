package deadlock

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The primary is killed during detection. The new primary has the locks and the client
// keys, but has not cached the scripts. Exactly one call still gets ErrDeadlock, and the
// others acquire once it unlocks.
func TestACycleHasOneVictimAfterASentinelFailover(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	// Until the primary is killed, a slow machine must not cause a failover.
	servers := redistest.StartSentinelVia(t, (*redistest.Server).Addr, time.Minute, 1)
	d := deployment{config: config{Addrs: servers.Addrs(), Primary: servers.Name, Lease: time.Hour}}
	r := newRing(t, d, links[:4])
	primary, replica := servers.Nodes[0], servers.Nodes[1]
	redistest.Eventually(t, redistest.HangTimeout, "the replica has the locks", func() bool {
		return !slices.ContainsFunc(r.participants, func(s *participant) bool {
			return replica.Do(t.Context(), "EXISTS", s.name).Val() != int64(1)
		})
	})
	closed := r.deadlock()
	time.Sleep(2500 * time.Millisecond) // usually, confirmation has begun
	primary.Kill()
	for _, sentinel := range servers.Sentinels {
		check(t, sentinel.Do(t.Context(), "SENTINEL", "SET", servers.Name, "down-after-milliseconds", 1000).Err())
	}
	servers.WaitNewMaster(t, primary)
	r.wantOneVictim(closed)
}

// The migrations stay open, so every read of a lock or a client key is redirected with
// ASK. Exactly one call still gets ErrDeadlock, and the others acquire once it unlocks.
// The locks are plain, because those with several keys would be unavailable.
func TestACycleHasOneVictimWhileItsSlotsMigrate(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	d := startCluster(t, 0)
	r := newRing(t, d, slices.Repeat([]link{{"plain", "plain"}}, 3))
	for _, s := range r.participants {
		for _, key := range []string{s.name, presence.KeyPrefix + s.ID} {
			from := d.cluster.MasterOf(key)
			to := d.cluster.Nodes[(slices.Index(d.cluster.Nodes, from)+1)%len(d.cluster.Nodes)]
			check(t, d.cluster.BeginMove(t.Context(), keys.Slot(key), from, to))
			check(t, d.cluster.MoveKeys(t.Context(), from, to, key))
		}
	}
	r.wantOneVictim(r.deadlock())
}

// The failed node has neither a lock nor a subscription, so only the commands on client
// keys can notice that the slot map is stale. go-redis would reload it after a minute. A
// cycle that forms after the failover must still have exactly one victim.
func TestACycleHasOneVictimAfterAClientKeyFailsOver(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, 1, "--cluster-node-timeout", "3000")
	d := deployment{config{Addrs: cluster.Addrs(), Lease: time.Hour}, cluster}
	var r *ring
	var key string
	for r == nil || d.sameNode(key, keys.Channel("holdfast_freed")) {
		r = newRing(t, d, []link{{"plain", "plain"}, {"plain", "plain"}})
		key = presence.KeyPrefix + r.participants[0].ID
	}
	cluster.MasterOf(key).Kill()
	redistest.Eventually(t, time.Minute, "a replica takes over", func() bool {
		return cluster.MasterOf(key) != nil && cluster.Healthy() == nil
	})
	r.wantOneVictim(r.deadlock())
}
