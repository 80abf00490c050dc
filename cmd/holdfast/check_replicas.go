package main

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// findBrokenReplicas returns a warning for each replica that the sentinels or the cluster
// know, but that does not replicate. A master alone does not know such replicas. It ignores
// errors, because locks do not need these commands.
func findBrokenReplicas(ctx context.Context, conn *redisConn) []string {
	limit := failureTimeoutLimit
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2) // the advice needs the rest
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var (
		mu       sync.Mutex
		views    []map[string]string
		online   []string
		warnings []string
	)
	_, _ = connection.RunUntilDone(ctx, conn.label, func() (struct{}, error) {
		if cluster, ok := conn.rdb.(*redis.ClusterClient); ok {
			return struct{}{}, checkClusterReplicas(ctx, cluster, func(found ...string) {
				mu.Lock()
				defer mu.Unlock()
				warnings = append(warnings, found...)
			})
		}
		readOnline := sync.OnceValues(func() ([]string, error) { return onlineReplicas(ctx, conn.rdb) })
		conn.probed.ForEachSentinel(func(sentinel *redis.SentinelClient, master string) {
			replicas := sentinel.Replicas(ctx, master).Val()
			addrs, _ := readOnline()
			mu.Lock()
			defer mu.Unlock()
			views, online = append(views, replicas...), addrs
		})
		return struct{}{}, nil
	})
	mu.Lock() // a hung node must not hide what the others have reported
	defer mu.Unlock()
	return slices.Sorted(slices.Values(slices.Concat(warnings, sentinelWarnings(views, online))))
}

func notReplicating(addr string) string {
	return fmt.Sprintf("replica %s is not replicating, so a failover may lose locks or not happen; "+
		"check its log, masteruser and masterauth", addr)
}

var onlineReplicaField = regexp.MustCompile(`(?m)^slave\d+:ip=([^,]+),port=(\d+),state=online`)

// onlineReplicas returns the addresses of the replicas that follow a master.
func onlineReplicas(ctx context.Context, master redis.Cmdable) (addrs []string, err error) {
	info, err := master.Info(ctx, "replication").Result()
	for _, field := range onlineReplicaField.FindAllStringSubmatch(info, -1) {
		addrs = append(addrs, net.JoinHostPort(field[1], field[2]))
	}
	return addrs, err
}

// sentinelWarnings evaluates the entries of SENTINEL REPLICAS from all sentinels. An entry
// can be ten seconds old, so one good report clears a replica. online lists the replicas
// that follow the master now, as far as is known.
func sentinelWarnings(views []map[string]string, online []string) (warnings []string) {
	type evidence struct{ follows, unlinked, down bool }
	replicas := map[string]evidence{}
	for _, view := range views {
		addr := net.JoinHostPort(view["ip"], view["port"])
		e := replicas[addr]
		contacted := view["runid"] != "" // until then, an entry is disconnected and has no link
		switch {
		case strings.Contains(view["flags"], "s_down"), contacted && strings.Contains(view["flags"], "disconnected"):
			e.down = true
		case view["master-link-status"] == "ok", slices.Contains(online, addr):
			e.follows = true
		case contacted:
			e.unlinked = true
		}
		replicas[addr] = e
	}
	for addr, e := range replicas {
		switch {
		case e.follows:
		case e.unlinked:
			warnings = append(warnings, notReplicating(addr))
		case e.down:
			warnings = append(warnings, fmt.Sprintf("the sentinels cannot reach replica %s, so they cannot promote it; "+
				"if it was removed, run SENTINEL RESET on each", addr))
		}
	}
	return warnings
}

// checkClusterReplicas calls warn, concurrently, with the warnings of each shard.
func checkClusterReplicas(ctx context.Context, cluster *redis.ClusterClient, warn func(...string)) error {
	// One master goes first, so that a refusal costs one request and one ACL LOG entry.
	first, err := cluster.MasterForKey(ctx, "any key")
	if err != nil {
		return err
	}
	if first.ClusterNodes(ctx).Err() != nil {
		// The slot map needs no further permission, but it omits the replicas that have
		// failed or have never received anything.
		return cluster.ForEachSlave(ctx, func(ctx context.Context, replica *redis.Client) error {
			if strings.Contains(replica.Info(ctx, "replication").Val(), "master_link_status:down") {
				warn(notReplicating(replica.Options().Addr))
			}
			return nil
		})
	}
	return cluster.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
		nodes := master.ClusterNodes(ctx).Val()
		online, err := onlineReplicas(ctx, master)
		if err == nil {
			warn(shardWarnings(nodes, online)...)
		}
		return err
	})
}

// shardWarnings compares a master's reply to CLUSTER NODES with the replicas that follow it.
func shardWarnings(nodes string, online []string) (warnings []string) {
	var self string
	replicasOf := map[string][]string{} // by the master's ID
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line) // ID, ip:port@bus, flags, the master's ID, …
		if len(fields) < 4 {
			continue
		}
		if strings.Contains(fields[2], "myself") {
			self = fields[0]
		}
		name := fields[0] // if the cluster has forgotten the address
		addr, _, _ := strings.Cut(fields[1], "@")
		if i := strings.LastIndex(addr, ":"); i > 0 { // an IPv6 address has no brackets
			name = net.JoinHostPort(addr[:i], addr[i+1:])
		}
		replicasOf[fields[3]] = append(replicasOf[fields[3]], name)
	}
	known := replicasOf[self]
	missing := slices.DeleteFunc(slices.Clone(known), func(addr string) bool { return slices.Contains(online, addr) })
	switch {
	case len(online) >= len(known):
	case len(missing) > len(known)-len(online):
		// The master sees other addresses than the cluster announces, as behind NAT.
		warnings = append(warnings, fmt.Sprintf("the master replicates to only %d of the replicas %s, so a failover may lose locks; "+
			"check their logs, masteruser and masterauth", len(online), strings.Join(known, ", ")))
	default:
		for _, addr := range missing {
			warnings = append(warnings, notReplicating(addr))
		}
	}
	return warnings
}
