package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Names of faults that the round "grace" and the mutations use.
const (
	killedWhileCut     = "primary killed, replication cut"
	killedWhileStalled = "primary killed, replication stalled"
	partitioned        = "primary partitioned"
	sidesChanged       = "partition, replica changes sides"
	promotedAgain      = "stale primary promoted again"
	restartedEmpty     = "primary restarted empty"
	restartedStale     = "primary restarted stale"
	quorumFlushed      = "servers of five flushed"
	flushed            = "primary flushed"
	quorumEmptied      = "servers of five restarted empty"
	waitForbidden      = "WAIT forbidden"

	handedOver           = "primary handed over"
	flushedAndHandedOver = "primary flushed and handed over"
)

// shardLosses may lose data that a primary has acknowledged. They keep the conditions of
// WithReplicaAcks and WithRecoveryDelay, so they excuse no overlap.
var shardLosses = []fault{
	onShard(killedWhileCut, func(o *outage) { o.killWithout(cutReplication, o.replicas...) }),
	onShard(killedWhileStalled, func(o *outage) { o.killWithout(stallReplication, o.replicas...) }),
	onShard("primary killed, laggard promoted", func(o *outage) { o.killWithout(cutReplication, o.successor()) }),
	onShard("primary frozen and replaced", (*outage).freeze),
	onShard("live primary replaced", (*outage).replaceLivePrimary),
	onShard(partitioned, func(o *outage) { o.partition(o.primary) }),
	onShard(sidesChanged, func(o *outage) { o.partition(append(slices.Clone(o.replicas[1:]), o.primary)...) }),
	onShard(promotedAgain, (*outage).failBack),
	onShard(restartedEmpty, func(o *outage) { o.step(func() error { return o.deployment.restartEmpty(o.primary, o.primary) }) }),
	onShard(restartedStale, func(o *outage) {
		o.send(o.primary, "SAVE")
		o.sleep(200*time.Millisecond, 1500*time.Millisecond)
		o.step(func() error { return o.deployment.restart(o.primary, o.primary) })
	}),
	onShard(flushed, func(o *outage) { o.send(o.primary, "FLUSHALL") }),
}

// shardFaults lose nothing, but most of them keep a primary from confirming.
var shardFaults = []fault{
	onShard("one replica stalled", func(o *outage) { o.interrupt(stallReplication, o.successor()) }),
	onShard("all replicas stalled", func(o *outage) { o.interrupt(stallReplication, o.replicas...) }),
	onShard("all replicas cut off", func(o *outage) { o.interrupt(cutReplication, o.replicas...) }),
	onShard("replica killed", func(o *outage) { o.step(func() error { return o.deployment.restartEmpty(o.successor(), o.primary) }) }),
	onShard("SIGSTOP", func(o *outage) {
		o.step(func() error { return o.pauseServer(o.primary, o.between(50*time.Millisecond, 500*time.Millisecond)) })
	}),
	{waitForbidden, graceUnavailable, func(f *injector) (scope, error) {
		return scope{}, f.changeTemporarily([]any{"ACL", "SETUSER", user, "+wait"}, []any{"ACL", "SETUSER", user, "-wait"})
	}},
	faultNamed(serverFaults, "OOM"),
	faultNamed(serverFaults, "SCRIPT FLUSH"),
	faultNamed(serverFaults, "CLIENT KILL pubsub"),
}

// handovers are lossless failovers, for the round "handover". The second one interrupts the grace
// period of a flush.
var handovers = []fault{
	onShard(handedOver, (*outage).handOver),
	onShard(flushedAndHandedOver, func(o *outage) {
		o.send(o.primary, "FLUSHALL")
		o.sleep(600*time.Millisecond, 1200*time.Millisecond)
		o.handOver()
	}),
}

// safeSlotMove waits for the recovery delay first: a slot that leaves a node sooner after
// a loss escapes the delay.
var safeSlotMove = fault{"slot move", graceUnavailable, func(f *injector) (scope, error) {
	time.Sleep(time.Until(f.lostAt.Add(f.watchdog)))
	return f.moveSlot()
}}

// quorumLosses make two to all servers of a quorum lose their locks.
var quorumLosses = []fault{
	{quorumEmptied, graceSubscription, func(f *injector) (scope, error) {
		return scope{},
			f.restartMembers(2 + f.rng.IntN(quorumServers-1))
	}},
	{quorumFlushed, graceSubscription, func(f *injector) (scope, error) {
		ctx, cancel := cleanupContext()
		defer cancel()
		return scope{}, onEach(ctx, f.randomMembers(2+f.rng.IntN(quorumServers-1)), "FLUSHALL")
	}},
}

// failoverFaults returns the faults of the servers in a failover round, and more. One that
// fails leaves the servers in an unknown state, and returns errStuck.
func failoverFaults(topology string, more ...fault) []fault {
	faults := slices.Concat(shardLosses, shardFaults, more)
	switch topology {
	case "quorum":
		faults = slices.Concat(quorumLosses, quorumFaults[2:]) // the first two are restarts, too
	case "cluster":
		faults = append(faults, safeSlotMove, safeSlotMove)
	}
	for i, plain := range faults {
		faults[i].inject = func(f *injector) (scope, error) {
			hit, err := plain.inject(f)
			if err != nil {
				err = fmt.Errorf("%w: %w", errStuck, err)
			}
			return hit, err
		}
	}
	return faults
}

// losesData reports whether a fault of a failover round may lose data.
func losesData(name string) bool {
	return faultNamed(shardLosses, name).name != "" || faultNamed(quorumLosses, name).name != "" || name == flushedAndHandedOver
}

// recoveryLimit is how long a fault of a shard may take, including the recovery.
const recoveryLimit = time.Minute

// errStuck means that the servers did not fail over or recover. The round ends early.
var errStuck = errors.New("the servers did not recover")

// An outage is a fault in progress on one shard. After a step has failed, the remaining
// ones are skipped.
type outage struct {
	*injector
	shard
	limit context.Context
	err   error
}

// onShard makes a fault that hits a random shard, and lasts until all shards are intact.
func onShard(name string, inject func(*outage)) fault {
	return fault{name, graceSubscription, func(f *injector) (scope, error) {
		ctx, cancel := f.withTimeout(recoveryLimit)
		defer cancel()
		shards, err := f.deployment.awaitHealthyShards(ctx)
		if err != nil {
			return scope{}, err
		}
		o := &outage{injector: f, shard: shards[f.rng.IntN(len(shards))], limit: ctx}
		f.rng.Shuffle(len(o.replicas), func(i, j int) { o.replicas[i], o.replicas[j] = o.replicas[j], o.replicas[i] })
		inject(o)
		o.step(func() error { _, err := f.deployment.awaitHealthyShards(ctx); return err })
		return scope{}, o.err
	}}
}

func (o *outage) step(do func() error) {
	if o.err == nil {
		o.err = do()
	}
}

func (o *outage) send(node *redistest.Server, command ...any) {
	o.step(func() error { return adminDo(o.limit, node, command...).Err() })
}

// A nodeAction is a step that applies to several servers, such as cutReplication.
type nodeAction func(context.Context, ...*redistest.Server) error

func (o *outage) apply(c nodeAction, nodes ...*redistest.Server) {
	o.step(func() error { return c(o.limit, nodes...) })
}

// successor is the replica that a failover promotes.
func (o *outage) successor() *redistest.Server { return o.replicas[0] }

// prepare lets the sentinels learn the successor while they can still reach all nodes.
func (o *outage) prepare() {
	o.step(func() error { return o.deployment.prefer(o.limit, o.shard, o.successor()) })
}

func (o *outage) failOver(how promotion) {
	o.step(func() error { return o.deployment.promote(o.limit, o.shard, o.successor(), how) })
}

// rejoin makes nodes replicas of the successor.
func (o *outage) rejoin(nodes ...*redistest.Server) {
	o.step(func() error { return o.deployment.demote(o.limit, o.successor(), nodes...) })
}

// outlastRecoveryDelay waits until the recovery delay would have passed, had it begun
// now.
func (o *outage) outlastRecoveryDelay() {
	o.sleep(o.watchdog+500*time.Millisecond, o.watchdog+1500*time.Millisecond)
}

// interrupt keeps replicas from acknowledging for up to a little more than a lease.
func (o *outage) interrupt(c nodeAction, replicas ...*redistest.Server) {
	o.apply(c, replicas...)
	o.sleep(100*time.Millisecond, o.watchdog+300*time.Millisecond)
	o.apply(restoreReplication, replicas...)
}

// killWithout kills the primary after these replicas have missed its last writes.
func (o *outage) killWithout(c nodeAction, replicas ...*redistest.Server) {
	o.prepare()
	o.apply(c, replicas...)
	o.sleep(200*time.Millisecond, 1500*time.Millisecond)
	o.primary.Kill()
	o.apply(cutReplication, replicas...) // discards what a stalled replica has buffered
	o.apply(restoreReplication, replicas...)
	o.failOver(promotion(o.chance(0.5)))
	o.rejoin(o.replicas[1:]...)
	o.step(func() error { return o.deployment.restartEmpty(o.primary, o.successor()) })
}

// handOver replaces the primary without a loss, by CLUSTER FAILOVER or FAILOVER. The sentinels
// learn of the latter from a failover of their own, which finds the successor promoted.
func (o *outage) handOver() {
	if o.deployment.cluster != nil {
		o.step(func() error { return eventually(o.limit, func() error { return o.promote(o.limit, o.successor()) }) })
		return
	}
	o.prepare()
	o.send(o.primary, "FAILOVER", "TO", "127.0.0.1", o.successor().Port)
	o.step(func() error {
		return eventually(o.limit, func() error { return expectReplicationField(o.limit, o.primary, "master_link_status", "up") })
	})
	o.step(func() error {
		return eventually(o.limit, func() error {
			return errors.Join(o.startFailover(o.limit, o.primary), expectSentinelPrimary(o.limit, o.deployment.sentinel.Sentinels[0], o.successor()))
		})
	})
}

// freeze stops the primary until it has been replaced. It then executes the commands
// that it has buffered, and is demoted.
func (o *outage) freeze() {
	o.prepare()
	o.step(o.primary.Pause)
	o.failOver(elected)
	o.rejoin(o.replicas[1:]...)
	o.sleep(0, 2*o.watchdog)
	o.step(o.primary.Resume)
	o.sleep(0, 300*time.Millisecond)
	o.rejoin(o.primary)
}

// replaceLivePrimary promotes a replica while the primary is serving and its replicas are
// cut off. The demotion interrupts WAIT.
func (o *outage) replaceLivePrimary() {
	o.prepare()
	o.apply(cutReplication, o.replicas...)
	o.sleep(0, 700*time.Millisecond)
	o.failOver(forced)
	o.rejoin(append(slices.Clone(o.replicas[1:]), o.primary)...)
	o.apply(restoreReplication, o.replicas...)
}

// partition separates a minority, which includes the primary, and every other worker from
// the rest for longer than a failover and the recovery delay. Replicas in the minority
// keep acknowledging for the old primary, and then change sides before it does.
func (o *outage) partition(minority ...*redistest.Server) {
	inside := func(node *redistest.Server) bool { return slices.Contains(minority, node) }
	majority := slices.DeleteFunc(slices.Clone(o.replicas), inside)
	var stranded []string
	for i, w := range o.pool.living() {
		if i%2 == 0 {
			stranded = append(stranded, w.name)
		}
	}
	o.prepare()
	o.apply(o.deployment.isolate, minority...)
	o.apply(cutReplication, majority...)
	defer o.deployment.partitionWorkers(stranded, minority)()
	o.failOver(elected)
	o.rejoin(majority[1:]...)
	o.apply(restoreReplication, majority...)
	o.outlastRecoveryDelay()
	if late := minority[:len(minority)-1]; len(late) > 0 {
		o.apply(o.deployment.isolate, o.primary)
		o.rejoin(late...)
		o.outlastRecoveryDelay()
	}
	o.apply(o.deployment.isolate)
	o.rejoin(o.primary)
}

// failBack replaces the primary, keeps it from synchronizing until its successor has
// granted locks, and promotes it again. It then has its own marker from before.
func (o *outage) failBack() {
	first, second, others := o.primary, o.successor(), o.replicas[1:]
	o.prepare()
	o.apply(cutReplication, first)
	o.failOver(forced)
	o.rejoin(append(slices.Clone(others), first)...)
	o.step(func() error {
		return eventually(o.limit, func() error {
			return expectReplicationField(o.limit, second, "connected_slaves", fmt.Sprint(len(others)))
		})
	})
	o.outlastRecoveryDelay()
	o.shard = shard{second, append([]*redistest.Server{first}, others...)}
	o.failOver(forced)
	o.rejoin(append(slices.Clone(others), second)...)
	o.apply(restoreReplication, first)
}
