package holdfast

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

// addressSamples is how many connections checkAddress opens. If a load balancer chooses
// between two servers at random, one check in 128 misses that.
const addressSamples = 8

var errSeveralServers = errors.New("connections to this address reach different servers: " +
	"two masters grant the same lock twice, and a replica refuses locks; " +
	"use an address that leads only to the master")

// checkAddress warns if the client's connections reach different servers, as they do
// through a load balancer that selects two masters, or a master and its replicas. It only
// warns, because a failover may be in progress.
//
// It opens subscriptions instead of comparing INFO on several connections. They are outside
// the application's pool, pass its dial hooks, work through any wrapper type, and need only
// permissions that the lock tests have verified.
func (c *Client) checkAddress(ctx context.Context, report *checkReport) {
	topology := c.engine.Backend.Topology
	switch {
	case report.hasOther(FindingEviction):
		return
	case topology.UsesSlots(), topology.Mode() == "cluster", topology.IsProxied():
		return // several servers are expected
	case script.HasStreamingLeaks(c.rdb):
		return // each subscription would stay in memory
	}
	channels := make([]string, addressSamples)
	for i := range channels {
		channels[i] = keys.Channel(c.mapper(checkName()))
	}
	ctx, cancel := context.WithTimeout(ctx, backend.ReplyTimeout)
	defer cancel()
	if several, _ := backend.Cancelable(ctx, func() bool { return reachesSeveralServers(ctx, c.rdb, channels) }); several {
		report.addWarning(FindingServer, addressOf(c.rdb), errSeveralServers)
	}
}

// reachesSeveralServers subscribes to each channel on a new connection, and publishes to
// all of them on one. PUBLISH counts only the subscribers of its own server, even if
// replicas relay the message. The result is false if errors leave the answer unknown.
func reachesSeveralServers(ctx context.Context, rdb redis.UniversalClient, channels []string) (several bool) {
	subscribers := subscribeSeparately(ctx, rdb, channels)
	for _, s := range subscribers {
		defer s.Close()
	}
	_ = script.Recovered(func() error {
		pipe := rdb.Pipeline()
		counts := make([]*redis.IntCmd, len(subscribers))
		for i, s := range subscribers {
			counts[i] = pipe.Publish(ctx, s.channel, "0")
		}
		if _, err := pipe.Exec(ctx); err != nil {
			return err
		}
		// If no subscriber was counted, a hook may have renamed the channels, or a proxy
		// may not count subscribers.
		if !slices.ContainsFunc(counts, func(count *redis.IntCmd) bool { return count.Val() > 0 }) {
			return nil
		}
		for i, s := range subscribers {
			// A subscriber that was disconnected before the PUBLISH is not counted either.
			several = several || counts[i].Val() == 0 && s.isConnected(ctx)
		}
		return nil
	})
	return several
}

// A checkSubscriber is a connection with one confirmed subscription.
type checkSubscriber struct {
	*redis.PubSub
	channel string
}

// subscribeSeparately opens a connection for each channel, concurrently. It omits those
// that fail. The caller must close the others.
func subscribeSeparately(ctx context.Context, rdb redis.UniversalClient, channels []string) (confirmed []checkSubscriber) {
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	for _, channel := range channels {
		wg.Go(func() {
			var sub *redis.PubSub
			err := script.Recovered(func() error {
				sub = rdb.Subscribe(ctx, channel)
				_, err := sub.ReceiveTimeout(ctx, backend.ReplyTimeout)
				return err
			})
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				confirmed = append(confirmed, checkSubscriber{sub, channel})
			} else if sub != nil {
				_ = sub.Close()
			}
		})
	}
	wg.Wait()
	return confirmed
}

// isConnected reports whether the server still replies on the connection. A refusal counts,
// because the permission for PING is optional.
func (s checkSubscriber) isConnected(ctx context.Context) bool {
	if s.Ping(ctx) != nil {
		return false
	}
	_, err := s.ReceiveTimeout(ctx, backend.ReplyTimeout)
	return err == nil || script.IsPermissionDenied(err)
}
