package inspect

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// Subscribers returns the number of subscribers to each lock's release notifications. A
// client is subscribed while it waits for the lock, and for a few seconds afterward. For
// a fair lock, each live waiter in the queue also counts. In an advisory queue not
// every waiter is subscribed, so the result is at least the length of that queue.
// Observers do not count.
func (r *Reader) Subscribers(ctx context.Context, locks ...Lock) ([]int, error) {
	var channels []string
	for _, l := range locks {
		channel := r.channelOf(l.Kind, r.prefix+l.Name)
		channels = append(channels, channel)
		for _, entry := range l.Queue {
			channels = append(channels, channel+":"+entry.Owner)
		}
	}
	counts := subscriberCounts{}
	if err := r.countSubscribers(ctx, channels, counts); err != nil {
		return nil, err
	}
	// An observer subscribes to the release channel and to the observer channel. Both are
	// counted in one command, so that an observer that starts or ends meanwhile is no
	// waiter. Most locks have no subscribers and need no second count.
	var pairs []string
	for _, l := range locks {
		key := r.prefix + l.Name
		if channel := r.channelOf(l.Kind, key); !l.Kind.Counter() && counts[channel].clients() > 0 {
			pairs = append(pairs, channel, keys.ObserverChannel(key))
		}
	}
	if err := r.countSubscribers(ctx, pairs, counts); err != nil {
		return nil, err
	}
	totals := make([]int, len(locks))
	for i, l := range locks {
		key := r.prefix + l.Name
		channel := r.channelOf(l.Kind, key)
		waiters := counts[channel]
		if observers := counts[keys.ObserverChannel(key)]; !l.Kind.Counter() {
			waiters.classic -= observers.classic
			waiters.sharded -= observers.sharded
		}
		totals[i] = waiters.clients()
		for _, entry := range l.Queue {
			totals[i] += counts[channel+":"+entry.Owner].clients()
		}
		totals[i] = max(totals[i], l.Queued)
	}
	return totals, nil
}

// A subscriberCount is the number of connections that are subscribed to a channel.
type subscriberCount struct{ classic, sharded int64 }

// subscriberCounts has a subscriberCount for each channel.
type subscriberCounts map[string]subscriberCount

// clients returns the larger count, because a client may use both classic and sharded
// pub/sub.
func (c subscriberCount) clients() int { return int(max(0, c.classic, c.sharded)) }

// channelBatchSize limits the channels in one PUBSUB NUMSUB, which blocks the server
// while it runs. It is even, so that pairs of channels stay in one command.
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

// countSubscribers stores the number of subscribers of each channel in counts.
func (r *Reader) countSubscribers(ctx context.Context, channels []string, counts subscriberCounts) error {
	for batch := range slices.Chunk(channels, channelBatchSize) {
		if err := r.countBatch(ctx, batch, counts); err != nil {
			return err
		}
	}
	return nil
}

// countBatch is countSubscribers for one command. Each node of a cluster knows only its
// own connections, so the nodes are summed.
func (r *Reader) countBatch(ctx context.Context, channels []string, counts subscriberCounts) error {
	cluster, ok := r.rdb.(*redis.ClusterClient)
	if !ok {
		nodeCounts, err := r.rdb.PubSubNumSub(ctx, channels...).Result()
		for channel, n := range nodeCounts {
			counts[channel] = subscriberCount{classic: n}
		}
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
		counts[channel] = subscriberCount{classic[channel], sharded[channel]}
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
