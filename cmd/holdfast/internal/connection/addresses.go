package connection

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// go-redis waits for its read timeout if one address hangs: it queries cluster seeds one at
// a time, and waits for all sentinels. So each address is probed separately, and the client
// gets only those that work. It discovers the other nodes or sentinels from them.

// stragglerTimeout is how long the other addresses get once one has worked. Those that
// work are kept, because a sentinel may announce an address that this host cannot reach.
const stragglerTimeout = 100 * time.Millisecond

// probeEach probes the addresses of a URL concurrently, and succeeds if any of them works.
func probeEach(ctx context.Context, url string, cluster bool, addrs []string) (*Server, error) {
	type result struct {
		server *Server
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(addrs))
	for _, addr := range addrs {
		go func() { // ends with ctx
			s, err := probe(ctx, Server{URL: url, Cluster: cluster, addrs: []string{addr}})
			results <- result{s, err}
		}()
	}
	var found *Server
	var failure error
	for range addrs {
		switch r := <-results; {
		case r.err != nil:
			if failure == nil || isOutage(failure) {
				failure = r.err
			}
		case found == nil:
			found = r.server
			defer time.AfterFunc(stragglerTimeout, cancel).Stop()
		default:
			found.addrs = append(found.addrs, r.server.addrs...)
		}
	}
	if found == nil {
		return nil, failure
	}
	return found, nil
}

// isOutage reports whether err suggests no mistake, and is therefore the least useful error.
func isOutage(err error) bool { return IsTemporary(err) && !errors.Is(err, errUnknownMaster) }

// addressesOf returns the cluster seeds or sentinels of a URL, or nil if it is invalid.
func addressesOf(raw string) []string {
	parsed, err := parseURL(raw)
	if err != nil {
		return nil
	}
	if options, err := redis.ParseClusterURL(parsed); err == nil {
		return options.Addrs
	}
	if options, err := redis.ParseFailoverURL(parsed); err == nil {
		return options.SentinelAddrs
	}
	return nil
}

// pingAnyMaster returns as soon as one master replies, because another may be frozen.
func pingAnyMaster(ctx context.Context, cluster *redis.ClusterClient) error {
	first := make(chan error, 1)
	report := func(err error) {
		select {
		case first <- err:
		default:
		}
	}
	go func() { // ends when the client is closed
		report(cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error {
			err := node.Ping(ctx).Err()
			if err == nil {
				report(nil)
			}
			return err
		}))
	}()
	return <-first
}

// emptyShardFilter is a hook that removes shards without slots from CLUSTER SHARDS,
// which go-redis uses since 9.24. Redis 7.0 lists a replaced master as such a shard, and
// commands that visit all masters would fail on it.
type emptyShardFilter struct{}

func (emptyShardFilter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (emptyShardFilter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (emptyShardFilter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if shards, ok := cmd.(*redis.ClusterShardsCmd); ok {
			shards.SetVal(slices.DeleteFunc(shards.Val(), func(s redis.ClusterShard) bool { return len(s.Slots) == 0 }))
		}
		return err
	}
}
