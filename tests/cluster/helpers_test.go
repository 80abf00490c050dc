package cluster

import (
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// ownerAndOther returns the master that serves name, and the other master of a cluster
// with two.
func ownerAndOther(z *fixture.Cluster, name string) (owner, other *redistest.Server) {
	owner = z.Nodes.MasterOf(name)
	return owner, z.Nodes.Nodes[1-slices.Index(z.Nodes.Nodes, owner)]
}

// awaitSameEpoch waits until two masters know the same epoch, which must precede another
// migration. Otherwise the target would claim the slot with too low an epoch, and each
// master would redirect clients to the other.
func awaitSameEpoch(z *fixture.Cluster, a, b *redistest.Server) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "the masters have the same epoch", func() bool { return z.Epoch(a) == z.Epoch(b) })
}

// awaitSubscription waits until channel has a subscriber that receives the messages of
// one of the given nodes. From Redis 7.0 on, it must be subscribed on that node. Before,
// any node will do, because each receives all messages.
func awaitSubscription(z *fixture.Cluster, channel string, nodes ...*redistest.Server) {
	z.Helper()
	subcommand := "SHARDNUMSUB"
	if major, _ := nodes[0].Version(); major < 7 {
		subcommand, nodes = "NUMSUB", z.Nodes.Nodes
	}
	redistest.Eventually(z, fixture.Timeout, channel+" has a subscriber on its shard", func() bool {
		return slices.ContainsFunc(nodes, func(node *redistest.Server) bool {
			reply, err := node.Do(z.Ctx(), "PUBSUB", subcommand, channel).Slice()
			return err == nil && reply[1] != int64(0)
		})
	})
}

// newManualFailoverCluster starts two masters with one replica each, for a test that
// starts each failover itself. A long node timeout keeps a slow node from causing
// another.
func newManualFailoverCluster(t *testing.T) *fixture.Cluster {
	t.Helper()
	return &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: redistest.StartCluster(t, 2, 1, "--cluster-node-timeout", "4000")}
}

// migrationTag is a hash tag that puts all keys of a test in one slot.
const migrationTag = "{orders}"

// awaitReplica waits until a replica has everything that master has written so far. The
// master must serve the slot of migrationTag.
func awaitReplica(z *fixture.Cluster, master *redistest.Server) {
	z.Helper()
	conn := master.Client(z, func(o *redis.Options) { o.ReadTimeout = fixture.Timeout }).Conn()
	defer conn.Close()
	z.WantError("SET", conn.Set(z.Ctx(), migrationTag+":barrier", 1, 0).Err(), nil)
	if n, err := conn.Wait(z.Ctx(), 1, fixture.Timeout).Result(); n != 1 {
		z.Fatalf("WAIT: got %d, %v, want 1", n, err)
	}
}
