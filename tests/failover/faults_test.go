package failover

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A partitioned primary lets two owners hold a lock, unless the clients use both replica
// acknowledgements and the recovery delay. The quick tier runs only this fault, because
// it exercises both mechanisms.
func TestBothOptionsPreserveExclusionOnAPartitionedPrimary(t *testing.T) {
	t.Parallel()
	partitioned.run(t, plainLock.workload, neither, both)
}

// Each fault causes two trusted holders with exactly the settings that its scenario lists
// in twoHolders. With both options, none does.
func TestEachFaultBreaksExclusionOnlyWithTheListedSettings(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	for _, s := range []scenario{
		killedWhileStalled, killedUnderSentinel, killedWhileDisconnected, partitioned,
		replicaChangesSides, laggardPromoted, restartedEmpty, restartedStale, flushed,
		plannedFailover, endpointMovedLate, partitionedUnderSentinel,
	} {
		s.run(t, plainLock.workload, neither, acksOnly, delayOnly, both)
	}
	// The recovery delay alone suffices only if the old primary notices the partition
	// before its successor is elected, which a slow machine does not guarantee.
	partitionedInCluster.run(t, plainLock.workload, neither, acksOnly, both)
}

var killedWhileStalled = scenario{
	name:       "primary killed, replication stalled",
	twoHolders: []setting{neither},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		d.stall()
		tr.during(unacknowledged)
		d.addReplica(d.failOver())
		tr.after()
	},
}

var killedWhileDisconnected = scenario{
	name:       "primary killed, replica disconnected",
	twoHolders: []setting{neither},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		tr.must(d.replicas[0].link.Refuse(true))
		d.replicas[0].link.KillAll()
		tr.eventually("the primary has no replica", func() bool { return tr.infoHas(d.primary, "connected_slaves:0") })
		tr.during(unacknowledged)
		d.addReplica(d.failOver())
		tr.after()
	},
}

var partitioned = scenario{
	name:       "primary partitioned with the holder",
	twoHolders: []setting{neither, delayOnly},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		d.stall()
		tr.during(unacknowledged)
		successor := d.promote()
		d.contender.Redirect(successor.Addr())
		d.addReplica(successor)
		tr.after()
	},
}

// The second replica acknowledges the holder's renewals for longer than the recovery
// delay, so the delay must not start before that replica has joined the successor.
var replicaChangesSides = scenario{
	name:       "primary partitioned, one of two replicas changes sides late",
	twoHolders: []setting{neither, acksOnly, delayOnly},
	play: func(tr *trial) {
		d := startReplicated(tr, 2)
		d.stall()
		tr.during(acknowledged)
		successor := d.promote()
		d.contender.Redirect(successor.Addr())
		tr.after()
		if tr.setting == both {
			time.Sleep(tr.lease + time.Second)
			tr.recoveryStarts()
		}
		d.follow(d.replicas[1], successor)
	},
}

var laggardPromoted = scenario{
	name:       "laggard of two replicas promoted",
	twoHolders: []setting{neither, acksOnly},
	play: func(tr *trial) {
		d := startReplicated(tr, 2)
		d.stall()
		tr.during(acknowledged)
		d.follow(d.replicas[1], d.failOver())
		tr.after()
	},
}

var restartedEmpty = scenario{
	name:       "restart, empty",
	twoHolders: []setting{neither, acksOnly},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		tr.during(acknowledged)
		tr.recoveryStarts()
		tr.must(d.primary.Restart("--dbfilename", "missing.rdb"))
		tr.after()
	},
}

// The snapshot contains the recovery marker, which the restart must invalidate.
var restartedStale = scenario{
	name:       "restart, stale RDB",
	twoHolders: []setting{neither, acksOnly},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		tr.eventually("the replica's snapshot is finished", func() bool { return tr.infoHas(d.primary, "rdb_bgsave_in_progress:0") })
		tr.do(d.primary, "SAVE")
		tr.during(acknowledged)
		tr.recoveryStarts()
		tr.must(d.primary.Restart())
		tr.after()
	},
}

var flushed = scenario{
	name:       "FLUSHALL",
	twoHolders: []setting{neither, acksOnly},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		tr.during(acknowledged)
		tr.recoveryStarts()
		tr.do(d.primary, "FLUSHALL")
		tr.after()
	},
}

// The replica lags, but FAILOVER waits for it, so nothing is lost.
var plannedFailover = scenario{
	name: "planned FAILOVER",
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		successor := d.replicas[0].Server
		tr.must(successor.Pause())
		tr.during(unacknowledged)
		tr.do(d.primary, "FAILOVER")
		tr.must(successor.Resume())
		tr.eventually("the replica is promoted", func() bool { return tr.infoHas(successor, "role:master") })
		tr.recoveryStarts() // no client has reached the successor yet
		d.moveEndpoints(successor)
		tr.after()
	},
}

var endpointMovedLate = scenario{
	name:       "promotion, endpoint moved afterwards",
	twoHolders: []setting{neither},
	play: func(tr *trial) {
		d := startReplicated(tr, 1)
		successor := d.replicas[0].Server
		tr.do(successor, "REPLICAOF", "NO", "ONE")
		d.addReplica(successor)
		tr.during(unacknowledged)
		tr.recoveryStarts() // no client has reached the successor yet
		d.moveEndpoints(successor)
		tr.after()
	},
}
