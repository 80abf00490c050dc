package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// sentinelFaults lose no data: the failover waits until the replica has caught up.
var sentinelFaults = []fault{
	{"Sentinel failover", graceUnavailable + time.Second,
		func(f *injector) (scope, error) { return scope{}, f.orderlyFailover() }},
	{"replica lag", graceShort, func(f *injector) (scope, error) {
		master := f.deployment.sentinel.Master()
		if master == nil {
			return scope{}, errNoMaster
		}
		for _, node := range f.deployment.sentinel.Nodes {
			if node != master {
				return scope{}, f.pauseServer(node, f.between(100*time.Millisecond, 600*time.Millisecond))
			}
		}
		return scope{}, errors.New("no replica")
	}},
	{"SIGSTOP", graceUnavailable, func(f *injector) (scope, error) {
		master := f.deployment.sentinel.Master()
		if master == nil {
			return scope{}, errNoMaster
		}
		return scope{}, f.pauseServer(master, f.between(50*time.Millisecond, 500*time.Millisecond)) // too short to cause a failover
	}},
	{"CLIENT KILL pubsub", graceShort, func(f *injector) (scope, error) {
		return scope{},
			f.onMasters("CLIENT", "KILL", "TYPE", "pubsub")
	}},
	{"SCRIPT FLUSH", graceShort, func(f *injector) (scope, error) { return scope{}, f.onMasters("SCRIPT", "FLUSH") }},
}

// orderlyFailover makes the master refuse writes, waits for its replica to catch up, and
// has the sentinels replace it. CLIENT PAUSE would not work: it would also delay the
// sentinels' command to step down, and the paused writes would then be executed.
func (f *injector) orderlyFailover() error {
	s := f.deployment.sentinel
	old := s.Master()
	if old == nil {
		return errNoMaster
	}
	healthy, cancel := f.withTimeout(20 * time.Second)
	defer cancel()
	if err := eventually(healthy, s.Healthy); err != nil {
		return fmt.Errorf("before the failover: %w", err)
	}
	ctx, cancel := f.withTimeout(20 * time.Second)
	defer cancel()
	if err := adminDo(ctx, old, "CONFIG", "SET", "min-replicas-to-write", "3").Err(); err != nil {
		return fmt.Errorf("refuse writes: %w", err)
	}
	defer func() {
		ctx, cancel := cleanupContext()
		defer cancel()
		_ = adminDo(ctx, old, "CONFIG", "SET", "min-replicas-to-write", "0").Err()
	}()
	if err := eventually(ctx, func() error { return caughtUp(ctx, old) }); err != nil {
		return fmt.Errorf("catch up: %w", err)
	}
	return eventually(ctx, func() error {
		if err := f.startFailover(ctx, old); err != nil { // restarts a failover that is stuck
			return err
		}
		if master := s.Master(); master == nil || master == old {
			return errors.New("no new master")
		}
		role, err := adminDo(ctx, old, "ROLE").Slice()
		if err == nil && role[0] != "slave" {
			err = errors.New("the old master has not stepped down")
		}
		return err
	})
}

// startFailover makes a sentinel begin a failover, unless it has already replaced the old
// master.
func (f *injector) startFailover(ctx context.Context, old *redistest.Server) error {
	s := f.deployment.sentinel
	sentinel := s.Sentinels[0]
	addr, err := adminDo(ctx, sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", s.Name).StringSlice()
	if err != nil {
		return err
	}
	if net.JoinHostPort(addr[0], addr[1]) != old.Addr() {
		return nil
	}
	return adminDo(ctx, sentinel, "SENTINEL", "FAILOVER", s.Name).Err() // fails while one is under way
}

// caughtUp returns an error unless a replica has reached the master's offset.
func caughtUp(ctx context.Context, master *redistest.Server) error {
	role, err := adminDo(ctx, master, "ROLE").Slice() // master, offset, [[ip, port, offset]…]
	if err != nil {
		return err
	}
	replicas, _ := role[2].([]any)
	for _, replica := range replicas {
		fields, _ := replica.([]any)
		var has int64
		_, _ = fmt.Sscan(fmt.Sprint(fields[2]), &has)
		if offset, _ := role[1].(int64); has >= offset {
			return nil
		}
	}
	return errors.New("the replica is behind")
}
