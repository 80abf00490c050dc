package presence

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
)

const (
	tooLong  = time.Hour        // a lock is held before the log says that others wait
	askAgain = 10 * time.Minute // whether they do
)

// A long has the log tell of locks that are held for too long while others wait for them.
type long struct {
	*holding.Client

	mu    sync.Mutex
	next  map[string]time.Time // when to ask again, by owner
	quiet bool                 // this user may not ask
}

// look takes the holds, the oldest first.
func (l *long) look(holds []holding.Activity) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, next := time.Now(), map[string]time.Time{}
	for _, h := range holds {
		if now.Sub(h.Since) < tooLong {
			break
		}
		at := l.next[h.Owner]
		if next[h.Owner] = at; now.Before(at) || l.quiet {
			continue
		}
		next[h.Owner] = now.Add(askAgain)
		go l.ask(h) // ends with the Redis client's own timeouts
	}
	l.next = next // those of holds that have ended are forgotten
}

func (l *long) ask(h holding.Activity) {
	waiters, err := l.waiters(h)
	l.mu.Lock()
	l.quiet = l.quiet || backend.IsPermissionDenied(err)
	if waiters > 0 && l.next != nil {
		l.next[h.Owner] = time.Now().Add(tooLong)
	}
	l.mu.Unlock()
	if waiters > 0 && l.Running.Err() == nil {
		l.Warn("lock held for a long time while others are waiting", "lock", h.Name, "owner", h.Owner, "held", time.Since(h.Since).Round(time.Second), "waiters", waiters)
	}
}

// queueLength is a script so that a proxy routes it by the lock's key, like the scripts
// that write the queue.
var queueLength = redis.NewScript(`return redis.call('LLEN', KEYS[2])`)

// waiters is how many wait: callers of this client, and other clients; of a fair lock all in its queue.
func (l *long) waiters(h holding.Activity) (n int64, err error) {
	defer func() {
		if panicked := recover(); panicked != nil { // a hook of the Redis client is somebody else's code
			err = fmt.Errorf("holdfast: a hook of the Redis client panicked: %v", panicked)
		}
	}()
	ctx := context.Background()
	if h.Kind == "fair" {
		return queueLength.Run(ctx, l.Redis, []string{h.Key, keys.Queue(h.Key)}).Int64()
	}
	channel := keys.Channel(h.Key)
	switch h.Kind {
	case "read", "write":
		channel = keys.ReadWriteChannel(h.Key)
	case "semaphore", "permits":
		channel = keys.SemaphoreChannel(h.Key)
	}
	var listeners map[string]int64
	if cluster, ok := l.Redis.(*redis.ClusterClient); ok && l.PublishMode.ReleaseCommand() != "PUBLISH" {
		var node *redis.Client
		if node, err = cluster.MasterForKey(ctx, channel); err == nil {
			listeners, err = node.PubSubShardNumSub(ctx, channel).Result()
		}
	} else {
		listeners, err = l.Redis.PubSubNumSub(ctx, channel).Result()
	}
	return max(int64(h.Waiters), listeners[channel]), err
}
