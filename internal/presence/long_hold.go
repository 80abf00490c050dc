package presence

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	longHoldThreshold = time.Hour        // age of a hold at which waiters are logged
	recheckInterval   = 10 * time.Minute // how often such a hold is checked for waiters
)

// A longHoldLogger logs a warning when a lock has been held for longHoldThreshold and
// other callers are waiting for it. It repeats the warning at most once per
// longHoldThreshold for each owner. It ignores holds that are meant to last.
type longHoldLogger struct {
	client *holding.Client

	mu        sync.Mutex
	nextCheck map[string]time.Time // by owner ID
	disabled  bool                 // the user lacks the ACL permission to count waiters
}

// scan starts a check for each long hold that is due for one. holds must be sorted oldest
// first.
func (l *longHoldLogger) scan(holds []holding.Activity) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, next := time.Now(), map[string]time.Time{}
	for _, h := range holds {
		if now.Sub(h.Since) < longHoldThreshold {
			break
		}
		at := l.nextCheck[h.Owner]
		if next[h.Owner] = at; now.Before(at) || l.disabled || h.Unlimited {
			continue
		}
		next[h.Owner] = now.Add(recheckInterval)
		go l.warnIfContended(h) // bounded by the Redis client's own timeouts
	}
	l.nextCheck = next // drops the entries of holds that have ended
}

// warnIfContended logs the warning if the lock has waiters.
func (l *longHoldLogger) warnIfContended(h holding.Activity) {
	var waiters int64
	err := script.Recovered(func() (err error) { waiters, err = l.countWaiters(h); return err })
	l.mu.Lock()
	l.disabled = l.disabled || script.IsPermissionDenied(err)
	if waiters > 0 && l.nextCheck != nil {
		l.nextCheck[h.Owner] = time.Now().Add(longHoldThreshold)
	}
	l.mu.Unlock()
	if waiters > 0 && l.client.Backend.Running.Err() == nil {
		l.client.Backend.Warn("lock held for a long time while others are waiting",
			"lock", h.Lock.Name, "owner", h.Owner, "site", h.Site.String(),
			"held", time.Since(h.Since).Round(time.Second), "waiters", waiters)
	}
}

// These are scripts so that a proxy routes them by the lock's key, like the scripts that
// write the queues.
var (
	queueLength    = redis.NewScript(`return redis.call('LLEN', KEYS[2])`)
	advisoryLength = redis.NewScript(`return redis.call('ZCARD', KEYS[2])`)
)

// countWaiters estimates the number of waiters. For a fair lock it is the length of the
// queue. For other locks it is the number of local waiters, of clients subscribed to the
// lock's channel other than observers, or of entries in the advisory queue, whichever is
// largest.
func (l *longHoldLogger) countWaiters(h holding.Activity) (n int64, err error) {
	ctx := context.Background()
	if h.Lock.Fair {
		return script.RunLua(ctx, l.client.Backend.Redis, queueLength, []string{h.Key, keys.Queue(h.Key)}).Int64()
	}
	channel, observers := h.Lock.Driver.Channel(h.Key, ""), keys.ObserverChannel(h.Key)
	var subscribers map[string]int64
	if cluster := l.client.Backend.Topology.Cluster(); cluster != nil && l.client.Backend.PublishMode.ReleaseCommand() != "PUBLISH" {
		var node *redis.Client
		if node, err = cluster.MasterForKey(ctx, channel); err == nil {
			subscribers, err = node.PubSubShardNumSub(ctx, channel, observers).Result()
		}
	} else {
		cmd := redis.NewMapStringIntCmd(ctx, "pubsub", "numsub", channel, observers)
		err = script.Send(ctx, l.client.Backend.Redis, cmd)
		subscribers = cmd.Val()
	}
	var queued int64
	if subscribers[channel] > 0 { // the head of a queue is subscribed
		queued, _ = script.RunLua(ctx, l.client.Backend.Redis, advisoryLength, []string{h.Key, keys.AdvisoryQueue(h.Key)}).Int64()
	}
	return max(int64(h.Waiters), subscribers[channel]-subscribers[observers], queued), err
}
