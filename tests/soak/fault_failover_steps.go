package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// This file has the steps from which the faults of the failover rounds are built.

// A shard is a primary with its replicas. A Sentinel deployment has one.
type shard struct {
	primary  *redistest.Server
	replicas []*redistest.Server
}

func (s shard) nodes() []*redistest.Server {
	return append([]*redistest.Server{s.primary}, s.replicas...)
}

// sentinelUser is the account of the sentinels on the servers. A server that revokes its
// permissions is unreachable for them.
const sentinelUser = "sentinel"

var sentinelACL = []string{"--user", sentinelUser, "on", ">" + password, "~*", "&*", "+@all"}

// prepareFailovers makes the servers ready to be partitioned.
func (d *deployment) prepareFailovers() error {
	ctx, cancel := context.WithTimeout(context.Background(), recoveryLimit)
	defer cancel()
	if d.cluster != nil {
		return setNodeTimeout(ctx, nodeTimeout, d.cluster.Nodes...)
	}
	if d.sentinel == nil {
		return nil
	}
	return errors.Join(
		onEach(ctx, d.sentinel.Sentinels, "SENTINEL", "SET", masterName, "auth-user", sentinelUser, "auth-pass", password),
		onEach(ctx, d.sentinel.Nodes, "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"), // so that they log in
	)
}

// Values of cluster-node-timeout.
const (
	nodeTimeout     = 4 * time.Second // long enough for a busy machine
	electionTimeout = time.Second     // on the nodes that are to replace a primary
	minorityTimeout = time.Minute     // so that a partitioned primary keeps serving
)

func setNodeTimeout(ctx context.Context, d time.Duration, nodes ...*redistest.Server) error {
	return onEach(ctx, nodes, "CONFIG", "SET", "cluster-node-timeout", d.Milliseconds())
}

// onEach sends a command to each node.
func onEach(ctx context.Context, nodes []*redistest.Server, command ...any) (err error) {
	for _, node := range nodes {
		if e := adminDo(ctx, node, command...).Err(); e != nil {
			err = errors.Join(err, fmt.Errorf("%v on %s: %w", command, node.Addr(), e))
		}
	}
	return err
}

// replicationInfo returns the fields of a node's INFO replication.
func replicationInfo(ctx context.Context, node *redistest.Server) (map[string]string, error) {
	info, err := adminDo(ctx, node, "INFO", "replication").Text()
	fields := map[string]string{}
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	return fields, err
}

// follows reports whether a replica has completed its synchronization with a primary, by
// their fields of INFO.
func follows(replica *redistest.Server, own, primary map[string]string) bool {
	online := fmt.Sprintf("port=%d,state=online", replica.Port)
	return own["master_link_status"] == "up" && strings.Contains(fmt.Sprint(primary), online)
}

// shards returns the shards, or an error unless every replica follows its primary and
// the sentinels or the cluster's nodes agree.
func (d *deployment) shards(ctx context.Context) (shards []shard, err error) {
	fields := map[*redistest.Server]map[string]string{}
	for _, node := range d.nodes() {
		if fields[node], err = replicationInfo(ctx, node); err != nil {
			return nil, err
		}
	}
	for _, primary := range d.nodes() {
		if fields[primary]["role"] != "master" {
			continue
		}
		s := shard{primary: primary}
		for _, node := range d.nodes() {
			if follows(node, fields[node], fields[primary]) {
				s.replicas = append(s.replicas, node)
			}
		}
		if len(s.replicas) != d.replicas {
			return nil, fmt.Errorf("%s has %d of %d replicas", primary.Addr(), len(s.replicas), d.replicas)
		}
		shards = append(shards, s)
	}
	switch {
	case len(shards)*(1+d.replicas) != len(d.nodes()):
		return nil, errors.New("a primary is missing")
	case d.cluster != nil:
		return shards, errors.Join(d.cluster.Healthy(), d.agreeOnSlots(ctx))
	case d.sentinel.Master() != shards[0].primary:
		return nil, errors.New("the sentinels name another primary")
	}
	return shards, d.sentinel.Healthy()
}

// agreeOnSlots checks that all nodes know the same primary for each slot. A replica that
// is promoted before it hears of a migration would claim the slot.
func (d *deployment) agreeOnSlots(ctx context.Context) error {
	views := map[string]bool{}
	for _, node := range d.nodes() {
		text, err := adminDo(ctx, node, "CLUSTER", "NODES").Text()
		if err != nil {
			return err
		}
		var view []string
		for line := range strings.Lines(text) { // ID, address, flags, primary, ping, pong, epoch, link, slots
			if fields := strings.Fields(line); len(fields) > 8 {
				view = append(view, fmt.Sprint(fields[0], fields[6], fields[8:]))
			}
		}
		slices.Sort(view)
		views[fmt.Sprint(view)] = true
	}
	if len(views) > 1 {
		return fmt.Errorf("the nodes disagree on the slots: %v", sortedKeys(views))
	}
	return nil
}

// awaitHealthyShards waits until shards succeeds.
func (d *deployment) awaitHealthyShards(ctx context.Context) (shards []shard, err error) {
	err = eventually(ctx, func() (err error) {
		attempt, cancel := cleanupContext() // the last error would otherwise be that ctx has ended
		defer cancel()
		if shards, err = d.shards(attempt); err != nil {
			time.Sleep(200 * time.Millisecond) // each attempt costs many commands
		}
		return err
	})
	return shards, err
}

// cutReplication disconnects replicas from their primary, and from any later one, until
// restoreReplication. The servers have no password, so a replica that sends one is
// rejected.
func cutReplication(ctx context.Context, replicas ...*redistest.Server) error {
	return errors.Join(
		onEach(ctx, replicas, "CONFIG", "SET", "masterauth", "cut"),
		onEach(ctx, replicas, "CLIENT", "KILL", "TYPE", "master"),
	)
}

// stallReplication makes replicas stop applying and acknowledging writes until
// restoreReplication. Their primary still lists them as online.
func stallReplication(ctx context.Context, replicas ...*redistest.Server) error {
	return onEach(ctx, replicas, "CLIENT", "PAUSE", recoveryLimit.Milliseconds(), "WRITE")
}

// restoreReplication undoes cutReplication and stallReplication.
func restoreReplication(ctx context.Context, replicas ...*redistest.Server) error {
	return errors.Join(
		onEach(ctx, replicas, "CONFIG", "SET", "masterauth", ""),
		onEach(ctx, replicas, "CLIENT", "UNPAUSE"),
	)
}

// isolate hides the minority from the sentinels, or from the other nodes of a cluster.
// It does not affect replication. An empty minority ends the partition.
func (d *deployment) isolate(ctx context.Context, minority ...*redistest.Server) (err error) {
	for _, node := range d.nodes() {
		permissions, timeout := "+@all", nodeTimeout
		if slices.Contains(minority, node) {
			permissions, timeout = "-@all", minorityTimeout
		}
		if d.cluster != nil {
			err = errors.Join(err, setNodeTimeout(ctx, timeout, node))
		} else {
			err = errors.Join(err, adminDo(ctx, node, "ACL", "SETUSER", sentinelUser, permissions).Err())
		}
	}
	if d.cluster != nil {
		d.cluster.Isolate(minority...)
	}
	return err
}

// partitionWorkers lets the stranded workers reach only the minority, and the others only
// the remaining servers and the sentinels. It returns a function that ends this.
func (d *deployment) partitionWorkers(stranded []string, minority []*redistest.Server) (end func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var ends []func()
	for worker, links := range d.links {
		for addr, link := range links {
			inside := slices.ContainsFunc(minority, func(node *redistest.Server) bool { return node.Addr() == addr })
			if inside != slices.Contains(stranded, worker) {
				link.BlackHole(true)
				ends = append(ends, func() { link.BlackHole(false) }, link.KillAll)
			}
		}
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// A promotion is how a failover begins.
type promotion bool

const (
	elected promotion = false // the sentinels or the cluster notice that the primary has failed
	forced  promotion = true  // by SENTINEL FAILOVER or CLUSTER FAILOVER TAKEOVER
)

// promote replaces a shard's primary by the successor. Automatic failover is enabled only
// meanwhile, and only for the successor: on a busy machine, it could otherwise return to
// a replaced primary that was never demoted, which the options do not cover.
func (d *deployment) promote(ctx context.Context, s shard, successor *redistest.Server, how promotion) error {
	if d.sentinel != nil {
		return d.promoteBySentinel(ctx, s, successor, how)
	}
	if how == forced {
		return adminDo(ctx, successor, "CLUSTER", "FAILOVER", "TAKEOVER").Err()
	}
	voters := slices.DeleteFunc(slices.Clone(d.nodes()), func(node *redistest.Server) bool {
		return node != successor && slices.Contains(s.nodes(), node)
	})
	return errors.Join(
		setNodeTimeout(ctx, electionTimeout, voters...),
		adminDo(ctx, successor, "CONFIG", "SET", "cluster-replica-no-failover", "no").Err(),
		eventually(ctx, func() error { return expectReplicationField(ctx, successor, "role", "master") }),
		adminDo(ctx, successor, "CONFIG", "SET", "cluster-replica-no-failover", "yes").Err(),
		setNodeTimeout(ctx, nodeTimeout, voters...),
	)
}

// expectReplicationField checks one field of a node's INFO replication.
func expectReplicationField(ctx context.Context, node *redistest.Server, field, want string) error {
	fields, err := replicationInfo(ctx, node)
	if err == nil && fields[field] != want {
		err = fmt.Errorf("%s of %s is %q, not %q", field, node.Addr(), fields[field], want)
	}
	return err
}

func (d *deployment) promoteBySentinel(ctx context.Context, s shard, successor *redistest.Server, how promotion) error {
	sentinels := d.sentinel.Sentinels
	if err := d.prefer(ctx, s, successor); err != nil {
		return err
	}
	if how == elected {
		if err := onEach(ctx, sentinels, "SENTINEL", "SET", masterName, "down-after-milliseconds", 1000); err != nil {
			return err
		}
	}
	err := eventually(ctx, func() error {
		if how == forced && expectSentinelPrimary(ctx, sentinels[0], s.primary) == nil &&
			expectReplicationField(ctx, successor, "role", "slave") == nil {
			_ = adminDo(ctx, sentinels[0], "SENTINEL", "FAILOVER", masterName).Err() // fails while one is under way
		}
		return errors.Join(expectSentinelPrimary(ctx, sentinels[0], successor),
			expectSentinelPrimary(ctx, sentinels[1], successor), expectSentinelPrimary(ctx, sentinels[2], successor))
	})
	return errors.Join(err, d.disableAutoFailover())
}

// expectSentinelPrimary checks that a sentinel gives clients the node's address.
func expectSentinelPrimary(ctx context.Context, sentinel, node *redistest.Server) error {
	addr, err := adminDo(ctx, sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", masterName).StringSlice()
	if err == nil && net.JoinHostPort(addr[0], addr[1]) != node.Addr() {
		err = fmt.Errorf("sentinel %s names %v, not %s", sentinel.Addr(), addr, node.Addr())
	}
	return err
}

// prefer gives the successor the best priority, and waits until the sentinels know it.
// They skip a replica that they cannot reach, so the others get priority 0.
func (d *deployment) prefer(ctx context.Context, s shard, successor *redistest.Server) error {
	if d.sentinel == nil {
		return nil
	}
	priorities := map[string]string{}
	for _, node := range s.replicas {
		priority := "0"
		if node == successor {
			priority = "1"
		}
		priorities[node.Addr()] = priority
		if err := adminDo(ctx, node, "CONFIG", "SET", "replica-priority", priority).Err(); err != nil {
			return err
		}
	}
	return eventually(ctx, func() error {
		for _, sentinel := range d.sentinel.Sentinels {
			replicas, err := adminDo(ctx, sentinel, "SENTINEL", "REPLICAS", masterName).Slice()
			if err != nil {
				return err
			}
			known := 0
			for _, replica := range replicas {
				list, _ := replica.([]any)
				if priority, ok := priorities[fieldOf(list, "name")]; ok && priority == fieldOf(list, "slave-priority") {
					known++
				}
			}
			if known < len(priorities) {
				return fmt.Errorf("sentinel %s does not know the priorities", sentinel.Addr())
			}
		}
		return nil
	})
}

// fieldOf returns a value from a list of names and values.
func fieldOf(list []any, name string) string {
	for pair := range slices.Chunk(list, 2) {
		if len(pair) == 2 && pair[0] == name {
			return fmt.Sprint(pair[1])
		}
	}
	return ""
}

// demote makes nodes replicas of the new primary. It does what the sentinels would do
// several seconds later, and waits for a cluster to do it.
func (d *deployment) demote(ctx context.Context, primary *redistest.Server, nodes ...*redistest.Server) error {
	if d.sentinel != nil {
		return errors.Join(
			onEach(ctx, nodes, "REPLICAOF", "127.0.0.1", primary.Port),
			onEach(ctx, nodes, "CLIENT", "KILL", "USER", user),
		)
	}
	return eventually(ctx, func() (err error) {
		for _, node := range nodes {
			err = errors.Join(err, expectReplicationField(ctx, node, "role", "slave"))
		}
		return err
	})
}

// snapshot is the file that a node loads when it starts.
func snapshot(node *redistest.Server) string { return filepath.Join(node.Dir(), "dump.rdb") }

// restartEmpty restarts a node without data. A replica has a snapshot from its last full
// synchronization.
func (d *deployment) restartEmpty(node, primary *redistest.Server) error {
	node.Kill()
	if err := os.Remove(snapshot(node)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return d.restart(node, primary)
}

// restart restarts a node of a shard that has this primary.
func (d *deployment) restart(node, primary *redistest.Server) error {
	switch {
	case d.cluster != nil:
		return node.Restart("--cluster-node-timeout", fmt.Sprint(nodeTimeout.Milliseconds()))
	case node == primary:
		return node.Restart("--replicaof", "no", "one")
	}
	return node.Restart("--replicaof", "127.0.0.1", fmt.Sprint(primary.Port))
}
