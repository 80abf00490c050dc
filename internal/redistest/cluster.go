package redistest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// slotCount is the number of hash slots of a cluster.
const slotCount = 16384

// clusterTimeout limits the startup of a cluster, a replica or a set of sentinels.
const clusterTimeout = 30 * time.Second

// probeTimeout limits one round of queries to the nodes or sentinels. A round normally
// takes milliseconds, but can exceed a second on a busy machine. A paused server makes it
// time out.
const probeTimeout = 3 * time.Second

// A Cluster is a Redis Cluster on this machine, with a node timeout of one second. It is
// safe for concurrent use.
type Cluster struct {
	// Nodes lists the initial masters in the order of their slots, and then the replicas,
	// grouped by master.
	Nodes []*Server

	ids       map[string]*Server // by node id
	bus       *bus               // nil unless the cluster supports Isolate
	mu        sync.Mutex
	announced map[*Server]string // see Announce
}

// StartCluster starts a cluster with the given number of masters and of replicas per
// master, and divides the slots evenly. It returns once the cluster is [Cluster.Healthy],
// which takes about two seconds. The cluster is closed when the test ends.
func StartCluster(t testing.TB, masters, replicas int, args ...string) *Cluster {
	t.Helper()
	NeedServer(t)
	if replicas == 0 {
		// No failover is possible, so a slow node must not take the cluster down.
		args = append([]string{"--cluster-node-timeout", "4000"}, args...)
	}
	c, err := LaunchCluster(masters, replicas, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// StartClusterNode starts a cluster of one node that serves all slots. Unlike
// StartCluster, it also works in virtual time.
func StartClusterNode(t testing.TB) *Server {
	t.Helper()
	node := start(t, loopback.HoldWithBus, simnet.Virtual(), []string{"--cluster-enabled", "yes", "--cluster-announce-ip", "127.0.0.1"})
	addSlots := []any{"CLUSTER", "ADDSLOTS"}
	for slot := range 16384 {
		addSlots = append(addSlots, slot)
	}
	if err := node.Do(t.Context(), addSlots...).Err(); err != nil {
		t.Fatal(err)
	}
	AwaitServer(t, "the cluster is up", func() bool {
		time.Sleep(time.Second) // a new primary waits two seconds on its wall clock
		return strings.Contains(node.Do(t.Context(), "CLUSTER", "INFO").String(), "cluster_state:ok")
	})
	return node
}

// LaunchCluster is like [StartCluster] for use outside a test. The caller must close the
// cluster.
func LaunchCluster(masters, replicas int, args ...string) (*Cluster, error) {
	return launchCluster(nil, masters, replicas, args)
}

func launchCluster(via func(*Server) string, masters, replicas int, args []string) (*Cluster, error) {
	c := &Cluster{
		Nodes:     make([]*Server, masters*(1+replicas)),
		ids:       map[string]*Server{},
		announced: map[*Server]string{},
	}
	args = append([]string{
		"--cluster-enabled", "yes", "--cluster-config-file", "nodes.conf", "--cluster-node-timeout", "1000",
		"--cluster-announce-ip", "127.0.0.1", // a single node cannot learn it from its peers
		"--cluster-replica-validity-factor", "0", // even a stale replica may be promoted
	}, args...)
	err := concurrently(len(c.Nodes), func(i int) (err error) {
		c.Nodes[i], err = launch(loopback.HoldWithBus, nil, args)
		return err
	})
	if err == nil && via != nil {
		err = c.reroute(via)
	}
	if err == nil {
		err = c.form(masters, replicas)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Close closes every node.
func (c *Cluster) Close() {
	closeAll(c.Nodes)
	if c.bus != nil {
		c.bus.close()
	}
}

// form joins the new nodes into a cluster.
func (c *Cluster) form(masters, replicas int) error {
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	for i, node := range c.Nodes {
		id, err := node.Do(ctx, "CLUSTER", "MYID").Text()
		if err != nil {
			return node.wrapError("identify", err)
		}
		c.ids[id] = node
		// With distinct epochs, the nodes have no collisions to resolve first.
		if err := node.Do(ctx, "CLUSTER", "SET-CONFIG-EPOCH", i+1).Err(); err != nil {
			return node.wrapError("set the epoch of", err)
		}
		if i < masters {
			err = node.addSlots(ctx, i*slotCount/masters, (i+1)*slotCount/masters)
		}
		if err != nil {
			return err
		}
	}
	if err := c.meet(ctx); err != nil {
		return err
	}
	for i, replica := range c.Nodes[masters:] {
		id, _ := c.id(c.Nodes[i/replicas])
		if err := replica.Do(ctx, "CLUSTER", "REPLICATE", id).Err(); err != nil {
			return replica.wrapError("make a replica of", err)
		}
	}
	return poll(ctx, c.Healthy)
}

// addSlots assigns the slots in [first, end) to the node. Redis 6.2 has no ADDSLOTSRANGE.
func (s *Server) addSlots(ctx context.Context, first, end int) error {
	command := []any{"CLUSTER", "ADDSLOTS"}
	for slot := first; slot < end; slot++ {
		command = append(command, slot)
	}
	return s.wrapError("assign slots to", s.Do(ctx, command...).Err())
}

// meetRetryInterval is the time after which CLUSTER MEET is repeated. A node abandons a
// handshake that gets no reply within the node timeout, as on a machine that stalls, and
// never retries it.
const meetRetryInterval = 5 * time.Second

// meet introduces every node to every other; gossip alone would take longer.
func (c *Cluster) meet(ctx context.Context) error {
	var met time.Time
	return poll(ctx, func() error {
		if time.Since(met) > meetRetryInterval {
			if err := c.sendMeets(ctx); err != nil {
				return permanentError{err}
			}
			met = time.Now()
		}
		return c.eachRunning(c.checkKnowsAllNodes)
	})
}

func (c *Cluster) sendMeets(ctx context.Context) error {
	for i, node := range c.Nodes {
		for _, other := range c.Nodes[i+1:] {
			meet := []any{"CLUSTER", "MEET", "127.0.0.1", other.Port}
			if c.bus != nil {
				meet = append(meet, c.bus.ports[other])
			}
			if err := node.Do(ctx, meet...).Err(); err != nil {
				return node.wrapError("introduce", err)
			}
		}
	}
	return nil
}

// Healthy returns nil if every running node reports cluster_state:ok, knows all other
// nodes and, if it is a replica, is connected to its master. Killed nodes are ignored.
func (c *Cluster) Healthy() error {
	return c.eachRunning(func(ctx context.Context, node *Server) error {
		if err := c.checkKnowsAllNodes(ctx, node); err != nil {
			return err
		}
		info, err := node.Do(ctx, "CLUSTER", "INFO").Text()
		if err == nil && !strings.Contains(info, "cluster_state:ok") {
			err = errors.New("the cluster is not ok")
		}
		// Without cluster-require-full-coverage, a node is ok before it knows all slots.
		if err == nil && !strings.Contains(info, "cluster_slots_assigned:16384") {
			err = errors.New("some slots have no known owner")
		}
		if err == nil {
			err = node.checkReplicationLink(ctx)
		}
		return node.wrapError("check the health of", err)
	})
}

func (c *Cluster) eachRunning(check func(context.Context, *Server) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	return concurrently(len(c.Nodes), func(i int) error {
		if !c.Nodes[i].Running() {
			return nil
		}
		return check(ctx, c.Nodes[i])
	})
}

// checkKnowsAllNodes checks that the node has completed its handshake with every running
// node, and suspects none of them of failure.
func (c *Cluster) checkKnowsAllNodes(ctx context.Context, node *Server) error {
	known, err := node.clusterNodes(ctx)
	if err != nil {
		return err
	}
	settled := map[*Server]bool{}
	for _, line := range known {
		if !line.has("handshake") && !line.has("noaddr") && !line.has("fail") && !line.has("fail?") {
			settled[c.ids[line.id]] = true
		}
	}
	for _, other := range c.Nodes {
		if other.Running() && !settled[other] {
			return fmt.Errorf("redistest: %s does not know %s", node.Addr(), other.Addr())
		}
	}
	return nil
}

// checkReplicationLink checks that a replica has synchronized with its master. It returns
// nil for a master.
func (s *Server) checkReplicationLink(ctx context.Context) error {
	info, err := s.Do(ctx, "INFO", "replication").Text()
	if err == nil && strings.Contains(info, "role:slave") && !strings.Contains(info, "master_link_status:up") {
		err = errors.New("the link to its master is down")
	}
	return err
}

func (c *Cluster) id(node *Server) (string, bool) {
	for id, s := range c.ids {
		if s == node {
			return id, true
		}
	}
	return "", false
}

// Addrs returns the nodes' addresses for clients, which are the announced ones if set.
func (c *Cluster) Addrs() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	addrs := make([]string, len(c.Nodes))
	for i, node := range c.Nodes {
		addrs[i] = node.Addr()
		if announced := c.announced[node]; announced != "" {
			addrs[i] = announced
		}
	}
	return addrs
}

// Client returns a client of all nodes, which is closed when the test ends. It has the
// default options of go-redis unless mutate changes them.
func (c *Cluster) Client(t testing.TB, mutate ...func(*redis.ClusterOptions)) *redis.ClusterClient {
	t.Helper()
	options := &redis.ClusterOptions{Addrs: c.Addrs()}
	for _, change := range mutate {
		change(options)
	}
	client := redis.NewClusterClient(options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// Announce makes the cluster advertise addr, a proxy on 127.0.0.1, as the node's address.
// It returns once every running node does so, or fails after 30 s. Replicas also use the
// announced address, and it survives a restart of the node.
//
// It fails before Redis 7.0. A running 6.2 node passes the new port to its peers, but
// keeps advertising the old one to its own clients.
func (c *Cluster) Announce(ctx context.Context, node *Server, addr string) error {
	if major, minor := node.Version(); major < 7 {
		return node.wrapError("announce", fmt.Errorf("a running node of Redis %d.%d keeps its announced port, 7.0 is needed", major, minor))
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	if err := node.Do(ctx, "CONFIG", "SET", "cluster-announce-port", port).Err(); err != nil {
		return node.wrapError("announce", err)
	}
	node.addArgs("--cluster-announce-port", port)
	c.mu.Lock()
	c.announced[node] = addr
	c.mu.Unlock()
	return poll(ctx, func() error {
		return c.eachRunning(func(ctx context.Context, other *Server) error {
			known, err := other.clusterNodes(ctx)
			if err == nil && !slices.ContainsFunc(known, func(l nodeLine) bool { return l.port == port }) {
				err = fmt.Errorf("redistest: %s does not yet announce %s", other.Addr(), addr)
			}
			return err
		})
	})
}

// A nodeLine is one line of the reply to CLUSTER NODES.
type nodeLine struct {
	id, port, master string
	flags            []string
	epoch            int
	slots            []string // "0-5460", "7000", "[93-<-292f…]"
}

func (l nodeLine) has(flag string) bool { return slices.Contains(l.flags, flag) }

func (l nodeLine) serves(slot int) bool {
	return slices.ContainsFunc(l.slots, func(part string) bool {
		first, last, isRange := strings.Cut(part, "-")
		if !isRange {
			last = first
		}
		from, err := strconv.Atoi(first)
		to, err2 := strconv.Atoi(last)
		return err == nil && err2 == nil && from <= slot && slot <= to
	})
}

// clusterNodes returns the node's view of the cluster.
// https://redis.io/docs/latest/commands/cluster-nodes/
func (s *Server) clusterNodes(ctx context.Context) ([]nodeLine, error) {
	text, err := s.Do(ctx, "CLUSTER", "NODES").Text()
	if err != nil {
		return nil, s.wrapError("query", err)
	}
	var lines []nodeLine
	for line := range strings.Lines(text) {
		fields := strings.Fields(line) // id ip:port@bus[,name] flags master ping pong epoch link slots…
		if len(fields) < 8 {
			return nil, fmt.Errorf("redistest: CLUSTER NODES of %s: %q", s.Addr(), line)
		}
		addr, _, _ := strings.Cut(fields[1], "@")
		epoch, err := strconv.Atoi(fields[6])
		if err != nil {
			return nil, fmt.Errorf("redistest: CLUSTER NODES of %s: %q", s.Addr(), line)
		}
		lines = append(lines, nodeLine{
			id: fields[0], port: portOf(addr), master: fields[3],
			flags: strings.Split(fields[2], ","), epoch: epoch, slots: fields[8:],
		})
	}
	return lines, nil
}
