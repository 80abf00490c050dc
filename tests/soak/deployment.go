package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A deployment consists of a round's servers, its register and the links to the servers.
type deployment struct {
	topology string
	single   *redistest.Server
	sentinel *redistest.Sentinel
	cluster  *redistest.Cluster
	members  []*redistest.Server // of a quorum
	register *redistest.Server
	replicas int // of each primary
	failover bool

	mu    sync.Mutex
	links map[string]map[string]*faultproxy.Proxy // worker -> server's address -> proxy
}

// serverArgs returns the arguments of every server that stores locks.
func serverArgs(fsync string) []string {
	args := []string{
		"--lua-time-limit", "20", "--slowlog-log-slower-than", "10000", "--slowlog-max-len", "1000",
	}
	if fsync != "" {
		args = append(args, "--appendonly", "yes", "--appendfsync", fsync)
	}
	return args
}

// quorumServers is the number of independent servers in a quorum.
const quorumServers = 5

// workerACL defines the workers' user, whose permissions some faults revoke.
var workerACL = []string{"--user", user, "on", ">" + password, "~*", "&*", "+@all"}

// startDeployment starts the servers. Unless the round is lossy, automatic failover is
// disabled: a busy machine could trigger it, and writes that the replica lacks would be
// lost. Faults trigger orderly failovers instead.
func startDeployment(r round) (d *deployment, err error) {
	d = &deployment{topology: r.Topology, replicas: cmp.Or(r.Replicas, 1), failover: r.Failover,
		links: map[string]map[string]*faultproxy.Proxy{}}
	args := slices.Concat(serverArgs(r.fsync()), workerACL)
	switch r.Topology {
	case "standalone":
		d.single, err = redistest.Launch(args...)
	case "quorum":
		for range quorumServers {
			var server *redistest.Server
			if server, err = redistest.Launch(args...); err != nil {
				break
			}
			d.members = append(d.members, server)
		}
	case "sentinel":
		if d.sentinel, err = redistest.LaunchSentinel(d.replicas,
			append(args, sentinelACL...)...); err == nil && (!r.Lossy || r.Planned) {
			err = d.disableAutoFailover()
		}
	case "cluster":
		if !r.Lossy {
			args = append(args, "--cluster-replica-no-failover", "yes")
		}
		launch := redistest.LaunchCluster
		if r.Failover {
			launch = redistest.LaunchPartitionableCluster
			// The other shards keep serving and keep their replicas.
			args = append(args, "--cluster-require-full-coverage", "no", "--cluster-allow-replica-migration", "no")
		}
		d.cluster, err = launch(3, d.replicas, args...)
	default:
		err = fmt.Errorf("unknown topology %q", r.Topology)
	}
	if err == nil && r.Failover {
		err = d.prepareFailovers()
	}
	if err == nil {
		d.register, err = redistest.Launch()
	}
	if err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

// disableAutoFailover keeps the sentinels from replacing a master on their own.
func (d *deployment) disableAutoFailover() (err error) {
	ctx, cancel := cleanupContext()
	defer cancel()
	for _, sentinel := range d.sentinel.Sentinels {
		err = errors.Join(err, sentinel.Do(ctx, "SENTINEL", "SET", d.sentinel.Name, "down-after-milliseconds", 60000).Err())
	}
	return err
}

func (d *deployment) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, links := range d.links {
		for _, link := range links {
			link.Close()
		}
	}
	switch {
	case d.single != nil:
		d.single.Close()
	case d.sentinel != nil:
		d.sentinel.Close()
	case d.cluster != nil:
		d.cluster.Close()
	}
	for _, server := range d.members {
		server.Close()
	}
	if d.register != nil {
		d.register.Close()
	}
}

// nodes returns the servers that store locks.
func (d *deployment) nodes() []*redistest.Server {
	switch {
	case d.single != nil:
		return []*redistest.Server{d.single}
	case d.sentinel != nil:
		return d.sentinel.Nodes
	case d.cluster != nil:
		return d.cluster.Nodes
	default:
		return d.members
	}
}

// addrs returns the addresses with which a client is configured.
func (d *deployment) addrs() []string {
	switch {
	case d.single != nil:
		return []string{d.single.Addr()}
	case d.sentinel != nil:
		return d.sentinel.Addrs()
	case d.cluster != nil:
		return d.cluster.Addrs()
	}
	var addrs []string
	for _, server := range d.members {
		addrs = append(addrs, server.Addr())
	}
	return addrs
}

// openLinks starts a worker's proxy for each server, unless it exists. It returns the
// proxies' addresses by server address.
func (d *deployment) openLinks(worker string, seed uint64, faults map[string][]faultproxy.Chance) (map[string]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.links[worker] == nil {
		d.links[worker] = map[string]*faultproxy.Proxy{}
		for i, node := range d.nodes() {
			link, err := faultproxy.Listen(node.Addr(), seed+streamID(fmt.Sprintf("%s/%d", worker, i)))
			if err != nil {
				return nil, err
			}
			d.links[worker][node.Addr()] = link
			for name, list := range faults {
				link.Random(name, list...)
			}
		}
		if d.failover && d.sentinel != nil { // only partitions affect these
			for _, addr := range d.sentinel.Addrs() {
				link, err := faultproxy.Listen(addr, seed)
				if err != nil {
					return nil, err
				}
				d.links[worker][addr] = link
			}
		}
	}
	addrs := map[string]string{}
	for server, link := range d.links[worker] {
		addrs[server] = link.Addr()
	}
	return addrs, nil
}

// linksOf returns a worker's proxies, always in the same order.
func (d *deployment) linksOf(worker string) (links []*faultproxy.Proxy) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, node := range d.nodes() {
		if link := d.links[worker][node.Addr()]; link != nil {
			links = append(links, link)
		}
	}
	return links
}

// linksTo returns all workers' proxies for one server.
func (d *deployment) linksTo(server *redistest.Server) (links []*faultproxy.Proxy) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, worker := range sortedKeys(d.links) {
		if link := d.links[worker][server.Addr()]; link != nil {
			links = append(links, link)
		}
	}
	return links
}

// heal ends all faults of all links.
func (d *deployment) heal() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, links := range d.links {
		for _, link := range links {
			link.BlackHole(false)
			link.BlackHolePubSub(false)
			for _, name := range faultedCommands {
				link.Random(name)
			}
		}
	}
}

// masters returns the servers that are currently masters.
func (d *deployment) masters() (masters []*redistest.Server) {
	for _, node := range d.nodes() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		role, err := adminDo(ctx, node, "ROLE").Slice()
		cancel()
		if err == nil && len(role) > 0 && role[0] == "master" {
			masters = append(masters, node)
		}
	}
	return masters
}

// slowestScript returns the longest script run in the servers' slow logs, except for the
// scripts of faults.
func (d *deployment) slowestScript() time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	longest := int64(0)
	for _, node := range d.nodes() {
		entries, err := node.Do(ctx, "SLOWLOG", "GET", "-1").Slice()
		if err != nil {
			continue
		}
		for _, entry := range entries {
			fields, ok := entry.([]any)
			if !ok || len(fields) < 4 {
				continue
			}
			micros, _ := fields[2].(int64)
			command, _ := fields[3].([]any)
			if len(command) > 3 && strings.HasPrefix(strings.ToLower(fmt.Sprint(command[0])),
				"eval") && fmt.Sprint(command[2]) != "0" {
				longest = max(longest, micros)
			}
		}
	}
	return time.Duration(longest) * time.Microsecond
}
