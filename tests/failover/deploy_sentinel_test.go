package failover

import (
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

var killedUnderSentinel = scenario{
	name:       "primary killed under Sentinel, replication stalled",
	twoHolders: []setting{neither},
	play: func(tr *trial) {
		d := startSentinel(tr)
		d.stall()
		tr.during(unacknowledged)
		d.primary.Kill()
		d.awaitFailover()
		tr.after()
	},
}

var partitionedUnderSentinel = scenario{
	name:       "primary partitioned with the holder under Sentinel",
	twoHolders: []setting{neither, delayOnly},
	play: func(tr *trial) {
		d := startSentinel(tr)
		d.stall()
		tr.during(unacknowledged)
		d.partition()
		d.awaitFailover()
		tr.after()
	},
}

// A sentinel is a primary with two replicas and three sentinels.
type sentinel struct {
	*network
	servers *redistest.Sentinel
}

// startSentinel starts the servers and the trial's workload.
func startSentinel(tr *trial) *sentinel {
	d := &sentinel{network: &network{trial: tr}}
	d.servers = redistest.StartSentinelVia(tr, d.addPrimary, time.Minute, 2)
	d.addOthers(slices.Concat(d.servers.Nodes[1:], d.servers.Sentinels))
	tr.before(
		func() []redis.UniversalClient {
			return []redis.UniversalClient{d.servers.Client(tr, func(o *redis.FailoverOptions) {
				// Without a sentinel, the client cannot open further connections.
				o.Dialer, o.MinIdleConns = d.dialAsHolder, 8
			})}
		},
		func() []redis.UniversalClient { return []redis.UniversalClient{d.servers.Client(tr)} },
	)
	return d
}

// awaitFailover shortens failure detection until a replica is promoted. At other times,
// a slow machine must not cause a failover.
func (d *sentinel) awaitFailover() {
	d.recoveryStarts()
	d.setDownAfter(time.Second)
	d.awaitPromotion(d.servers.Nodes[1:])
	d.servers.WaitNewMaster(d, d.primary)
	d.setDownAfter(time.Minute)
}

func (d *sentinel) setDownAfter(timeout time.Duration) {
	for _, server := range d.servers.Sentinels {
		d.do(server, "SENTINEL", "SET", d.servers.Name, "down-after-milliseconds", timeout.Milliseconds())
	}
}
