package inspect

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/redis/go-redis/v9"
)

// Subscribers returns the number of subscribers to each lock's release notifications. A
// client is subscribed while it waits for the lock, and for a few seconds afterward. For
// a fair lock, each live waiter in the queue also counts. In an advisory queue not
// every waiter is subscribed, so the result is at least the length of that queue.
func (r *Reader) Subscribers(ctx context.Context, locks ...Lock) ([]int, error) {
	var channels []string
	for _, l := range locks {
		channel := r.channelOf(l.Kind, r.prefix+l.Name)
		channels = append(channels, channel)
		for _, entry := range l.Queue {
			channels = append(channels, channel+":"+entry.Owner)
		}
	}
	counts := map[string]int64{}
	for batch := range slices.Chunk(channels, channelBatchSize) {
		if err := r.countSubscribers(ctx, batch, counts); err != nil {
			return nil, err
		}
	}
	totals := make([]int, len(locks))
	for i, l := range locks {
		for range len(l.Queue) + 1 {
			totals[i] += int(counts[channels[0]])
			channels = channels[1:]
		}
		totals[i] = max(totals[i], l.Queued)
	}
	return totals, nil
}

// channelBatchSize limits the channels in one PUBSUB NUMSUB, which blocks the server
// while it runs.
const channelBatchSize = 1000

// maxListedChannels is the number of channels above which PUBSUB CHANNELS is not used. It
// visits all channels in one command; 100,000 of them block Redis for 20 ms or more.
const maxListedChannels = 5000

// hasTooManyChannels reports whether a server has more than maxListedChannels. A server
// that does not report the number is assumed to have few.
func hasTooManyChannels(ctx context.Context, node redis.UniversalClient) bool {
	stats := node.Info(ctx, "stats").Val()
	for _, found := range channelCount.FindAllStringSubmatch(stats, -1) {
		if n, _ := strconv.Atoi(found[1]); n > maxListedChannels {
			return true
		}
	}
	return false
}

var channelCount = regexp.MustCompile(`(?m)^pubsub(?:shard)?_channels:(\d+)`)

// channels returns the subscribed channels that match a pattern. It skips servers with
// too many channels.
func (r *Reader) channels(ctx context.Context, pattern string) (all []string, err error) {
	var mu sync.Mutex
	add := func(found []string) {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, found...)
	}
	if cluster, ok := r.rdb.(*redis.ClusterClient); ok {
		err = cluster.ForEachShard(ctx, func(ctx context.Context, node *redis.Client) error {
			if hasTooManyChannels(ctx, node) {
				return nil
			}
			found, err := node.PubSubChannels(ctx, pattern).Result()
			sharded, _ := node.PubSubShardChannels(ctx, pattern).Result()
			add(slices.Concat(found, sharded))
			return onlyNoPerm(err)
		})
	} else if !hasTooManyChannels(ctx, r.rdb) {
		var found []string
		found, err = r.rdb.PubSubChannels(ctx, pattern).Result()
		add(found)
	}
	slices.Sort(all)
	return slices.Compact(all), err
}

// countSubscribers stores the number of subscribers of each channel in counts. Each node
// of a cluster knows only its own connections, so the nodes are summed. A client may use
// both classic and sharded pub/sub, so the larger of those two sums is used.
func (r *Reader) countSubscribers(ctx context.Context, channels []string, counts map[string]int64) error {
	cluster, ok := r.rdb.(*redis.ClusterClient)
	if !ok {
		nodeCounts, err := r.rdb.PubSubNumSub(ctx, channels...).Result()
		maps.Copy(counts, nodeCounts)
		return err
	}
	var mu sync.Mutex
	classic, sharded := map[string]int64{}, map[string]int64{}
	err := cluster.ForEachShard(ctx, func(ctx context.Context, node *redis.Client) error {
		// A node that is down has no subscribers, and Redis 6.2 has no sharded channels.
		nodeCounts, err := node.PubSubNumSub(ctx, channels...).Result()
		if err := onlyNoPerm(err); err != nil {
			return err
		}
		nodeSharded, _ := node.PubSubShardNumSub(ctx, channels...).Result()
		mu.Lock()
		defer mu.Unlock()
		for channel, n := range nodeCounts {
			classic[channel] += n
		}
		for channel, n := range nodeSharded {
			sharded[channel] += n
		}
		return nil
	})
	for _, channel := range channels {
		counts[channel] = max(classic[channel], sharded[channel])
	}
	return err
}

// onlyNoPerm drops any error of a node except a missing ACL permission. A node that is
// down has no subscribers, so the result is complete without it.
func onlyNoPerm(err error) error {
	if redis.HasErrorPrefix(err, "NOPERM") {
		return err
	}
	return nil
}
