package failover

import (
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The old primary stops serving after the node timeout, but the holder goes on trusting
// the locks that it acquired until then.
var partitionedInCluster = scenario{
	name:       "primary partitioned with the holder in a cluster",
	twoHolders: []setting{neither},
	play: func(tr *trial) {
		d := startCluster(tr)
		d.stall()
		tr.during(unacknowledged)
		d.partition()
		d.servers.Isolate(d.primary)
		d.awaitFailover()
		tr.after()
	},
}

// A cluster has three primaries with two replicas each.
type cluster struct {
	*network
	servers *redistest.Cluster
}

// startCluster starts the servers and the trial's workload.
func startCluster(tr *trial) *cluster {
	d := &cluster{network: &network{trial: tr}}
	d.servers = redistest.StartClusterVia(tr, d.addPrimary, 3, 2, "--cluster-node-timeout", "60000")
	d.addOthers(d.servers.Nodes[1:])
	tr.before(
		func() []redis.UniversalClient {
			return []redis.UniversalClient{d.servers.Client(tr, func(o *redis.ClusterOptions) { o.Dialer = d.dialAsHolder })}
		},
		func() []redis.UniversalClient {
			// A timeout on the partitioned node would delay a new contender's first attempt.
			return []redis.UniversalClient{d.servers.Client(tr, func(o *redis.ClusterOptions) { o.Addrs = o.Addrs[1:] })}
		},
	)
	return d
}

// awaitFailover shortens failure detection until a replica is promoted. At other times,
// a slow machine must not cause a failover.
func (d *cluster) awaitFailover() {
	d.recoveryStarts()
	d.setNodeTimeout(2 * time.Second)
	d.awaitPromotion(d.servers.Nodes[3:5]) // the replicas of the first primary
	d.setNodeTimeout(time.Minute)
}

func (d *cluster) setNodeTimeout(timeout time.Duration) {
	for _, node := range d.servers.Nodes {
		d.do(node, "CONFIG", "SET", "cluster-node-timeout", timeout.Milliseconds())
	}
}
