package inspect

import (
	"context"
	_ "embed"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A Recovery is the state of a server's recovery delay and failover grace period. A
// client observes at most one of them. The zero value means that neither is known.
type Recovery struct {
	Left    time.Duration // of the longest delay that a client has used
	Blocked bool          // the delay cannot start, because too few replicas are online
	Grace   time.Duration // what is left of the grace period
}

const (
	// blockedFor is how long an attempt that could not start the delay is reported. A
	// waiting client repeats it sooner, and one that has dropped the option never does.
	blockedFor = 30 * time.Second

	// markersPerNode is how many markers of a cluster node are read. A client uses the
	// first, unless slots have moved since it chose one.
	markersPerNode = 8
)

//go:embed read_marker.lua
var markerSource string

var markerScript = redis.NewScript(markerSource)

// Recoveries returns the Recovery of each named lock's server. A marker that cannot be
// read counts as no pause, so that this needs no additional ACL permission.
func (r *Reader) Recoveries(ctx context.Context, names ...string) []Recovery {
	cluster, _ := r.rdb.(*redis.ClusterClient)
	found, byNode := make([]Recovery, len(names)), map[*redis.Client]Recovery{}
	for i, name := range names {
		var node *redis.Client // nil except on a cluster
		if cluster != nil {
			if node, _ = cluster.MasterForKey(ctx, r.prefix+name); node == nil {
				continue
			}
		}
		if _, ok := byNode[node]; !ok {
			byNode[node] = r.readMarkers(ctx, cluster, node)
		}
		found[i] = byNode[node]
	}
	return found
}

// markersOn returns the markers that clients may use on a node, each as the keys of a script.
// suffix selects the kind of marker.
func (r *Reader) markersOn(ctx context.Context, cluster *redis.ClusterClient, node *redis.Client, suffix string) (keySets [][]string) {
	if cluster == nil {
		return [][]string{{r.prefix + script.MarkerName + suffix}}
	}
	for number := int64(0); number < script.ClusterMarkers && len(keySets) < markersPerNode; number++ {
		key := r.prefix + script.ClusterMarkerName(number) + suffix
		if owner, _ := cluster.MasterForKey(ctx, key); owner == node {
			keySets = append(keySets, []string{key})
		}
	}
	return keySets
}

func (r *Reader) readMarkers(ctx context.Context, cluster *redis.ClusterClient, node *redis.Client) (found Recovery) {
	ttls, _ := pipeline(ctx, r.rdb, slices.Concat(r.markersOn(ctx, cluster, node, script.EpochSuffix)...),
		func(p redis.Pipeliner, key string) *redis.DurationCmd { return p.PTTL(ctx, key) })
	for _, ttl := range ttls { // see script/witness/epoch.lua
		found.Grace = max(found.Grace, ttl.Val()-2*script.MarkerLife)
	}
	for _, reply := range r.runScript(ctx, markerScript, r.markersOn(ctx, cluster, node, "")) {
		if v, _ := reply.Int64Slice(); len(v) == 3 {
			until, due, now := time.UnixMilli(v[0]), time.UnixMilli(v[1]), time.UnixMilli(v[2])
			found.Left = max(found.Left, until.Sub(now))
			found.Blocked = found.Blocked || now.Sub(due).Abs() < blockedFor
		}
	}
	return found
}
