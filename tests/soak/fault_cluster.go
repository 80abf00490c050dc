package main

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// clusterFaults lose no data. Slot moves are listed four times to make them more
// frequent.
var clusterFaults = []fault{
	{"slot move", graceUnavailable, (*injector).moveSlot},
	{"slot move", graceUnavailable, (*injector).moveSlot},
	{"slot move", graceUnavailable, (*injector).moveSlot},
	{"slot move", graceUnavailable, (*injector).moveSlot},
	{"cluster failover", graceUnavailable + time.Second,
		func(f *injector) (scope, error) { return scope{}, f.clusterFailover() }},
	{"replica killed", graceShort, func(f *injector) (scope, error) {
		for _, i := range f.rng.Perm(len(f.deployment.cluster.Nodes)) {
			node := f.deployment.cluster.Nodes[i]
			if len(f.deployment.cluster.ReplicasOf(node)) == 0 {
				return scope{}, node.Restart()
			}
		}
		return scope{}, errors.New("no replica")
	}},
	{"SIGSTOP", graceUnavailable, func(f *injector) (scope, error) {
		masters := f.deployment.masters()
		if len(masters) == 0 {
			return scope{}, errors.New("no master")
		}
		return scope{}, f.pauseServer(masters[f.rng.IntN(len(masters))],
			f.between(50*time.Millisecond, 400*time.Millisecond))
	}},
	{"CLIENT KILL pubsub", graceShort, func(f *injector) (scope, error) {
		return scope{},
			f.onMasters("CLIENT", "KILL", "TYPE", "pubsub")
	}},
	{"SCRIPT FLUSH", graceShort, func(f *injector) (scope, error) { return scope{}, f.onMasters("SCRIPT", "FLUSH") }},
}

// moveSlot moves the slot of one lock to another master, in two steps.
func (f *injector) moveSlot() (scope, error) {
	c := f.deployment.cluster
	lock := movableLocks[f.rng.IntN(len(movableLocks))]
	ctx, cancel := cleanupContext()
	defer cancel()
	from := c.MasterOf(lock)
	if from == nil {
		return scope{}, errors.New("no master")
	}
	slot, err := adminDo(ctx, from, "CLUSTER", "KEYSLOT", lock).Int()
	if err != nil {
		return scope{}, err
	}
	for _, i := range f.rng.Perm(len(c.Nodes)) {
		if to := c.Nodes[i]; to != from && len(c.ReplicasOf(to)) > 0 {
			if err := c.BeginMove(ctx, slot, from, to); err != nil {
				return scope{}, err
			}
			f.sleep(20*time.Millisecond, 300*time.Millisecond)
			return scope{lock: lock}, c.FinishMove(ctx, slot, from, to)
		}
	}
	return scope{}, errors.New("no other master")
}

// movableLocks are the locks whose slots moveSlot migrates.
var movableLocks = []string{"hot:0", "hot:1", "hot:2", "hot:3", "stay:0", "patient:0", "reenter:0"}

// clusterFailover promotes the replica of a random master without losing data.
func (f *injector) clusterFailover() error {
	c := f.deployment.cluster
	ctx, cancel := f.withTimeout(20 * time.Second)
	defer cancel()
	for _, i := range f.rng.Perm(len(c.Nodes)) {
		replicas := c.ReplicasOf(c.Nodes[i])
		if len(replicas) == 0 {
			continue
		}
		return eventually(ctx, func() error { return f.promote(ctx, replicas[0]) })
	}
	return errors.New("no master has a replica")
}

// promote runs CLUSTER FAILOVER on a replica and waits for the result. It waits slightly
// longer than the five seconds after which Redis abandons a manual failover.
func (f *injector) promote(ctx context.Context, replica *redistest.Server) error {
	role, err := adminDo(ctx, replica, "ROLE").Slice()
	if err != nil {
		return err
	}
	if role[0] != "master" {
		if err := adminDo(ctx, replica, "CLUSTER", "FAILOVER").Err(); err != nil {
			return err
		}
	}
	timeout, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	return eventually(timeout, func() error {
		role, err := adminDo(timeout, replica, "ROLE").Slice()
		if err == nil && role[0] != "master" {
			err = errors.New("still a replica")
		}
		return errors.Join(err, f.deployment.cluster.Healthy())
	})
}
