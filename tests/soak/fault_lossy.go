package main

import (
	"errors"
	"time"
)

// Lossy faults lose acknowledged writes.
var (
	lossyServerFaults = []fault{
		{"kill -9 without persistence", graceUnavailable,
			func(f *injector) (scope, error) { return scope{}, f.deployment.single.Restart() }},
		{"FLUSHALL", graceUnavailable, func(f *injector) (scope, error) { return scope{}, f.onMasters("FLUSHALL") }},
		{"keys deleted", graceUnavailable, func(f *injector) (scope, error) {
			return scope{}, f.onMasters("DEL", "hot:0", "hot:1", "victim:0", "victim:1", "keep:0", "readers:0")
		}},
	}
	lossySentinelFaults = []fault{
		{"master killed", graceUnavailable + time.Second,
			func(f *injector) (scope, error) { return scope{}, f.killMaster() }},
	}
	lossyClusterFaults = []fault{
		{"cluster master killed", graceUnavailable + time.Second,
			func(f *injector) (scope, error) { return scope{}, f.killClusterMaster() }},
	}
)

// plannedFaults lose the writes between the promotion and the clients' switch. Living
// clients repeat their releases, so a stall may last only for the documented time.
var plannedFaults = []fault{
	{"planned failover", 4 * time.Second, func(f *injector) (scope, error) { return scope{}, f.plannedFailover() }},
}

// plannedFailover runs SENTINEL FAILOVER while the master keeps accepting writes, as a
// rolling restart does. It returns when the sentinels agree on the new master.
func (f *injector) plannedFailover() error {
	s := f.deployment.sentinel
	old := s.Master()
	if old == nil || s.Healthy() != nil {
		return errNoMaster // waiting for the previous master's demotion would excuse stalls
	}
	ctx, cancel := f.withTimeout(20 * time.Second)
	defer cancel()
	return eventually(ctx, func() error {
		if err := f.startFailover(ctx, old); err != nil {
			return err
		}
		if master := s.Master(); master == nil || master == old {
			return errors.New("no new master")
		}
		return nil
	})
}

// killMaster kills the master, and restarts it once the sentinels have replaced it.
func (f *injector) killMaster() error {
	s := f.deployment.sentinel
	ctx, cancel := f.withTimeout(40 * time.Second)
	defer cancel()
	if err := eventually(ctx, s.Healthy); err != nil {
		return err
	}
	old := s.Master()
	if old == nil {
		return errors.New("no master")
	}
	old.Kill()
	err := eventually(ctx, func() error {
		if master := s.Master(); master == nil || master == old {
			return errors.New("no new master")
		}
		return nil
	})
	return errors.Join(err, old.Restart(), eventually(ctx, s.Healthy))
}

// killClusterMaster kills a master and brings it back once its replica has taken over.
func (f *injector) killClusterMaster() error {
	c := f.deployment.cluster
	ctx, cancel := f.withTimeout(40 * time.Second)
	defer cancel()
	for _, i := range f.rng.Perm(len(c.Nodes)) {
		node := c.Nodes[i]
		replicas := c.ReplicasOf(node)
		if len(replicas) == 0 {
			continue
		}
		node.Kill()
		err := eventually(ctx, func() error {
			role, err := adminDo(ctx, replicas[0], "ROLE").Slice()
			if err == nil && role[0] != "master" {
				err = errors.New("still a replica")
			}
			return err
		})
		return errors.Join(err, node.Restart(), eventually(ctx, c.Healthy))
	}
	return errors.New("no master has a replica")
}
