package inspect

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/presence"
)

// A Client is the client info that a holdfast client publishes after it has held or
// waited for a lock for several seconds. Redisson clients publish none, nor do clients
// that have it disabled.
type Client struct {
	ID      string
	Name    string // from WithClientInfo
	Host    string
	PID     int
	Program string
	Version string
	Holds   []Activity // only the oldest are published
	Waits   []Activity // only the oldest are published
}

// An Activity is a hold or a wait that is listed in client info.
type Activity struct {
	Lock    string
	Owner   string        // empty for callers in a local wait queue
	Age     time.Duration // how long it has lasted until now
	Lease   time.Duration // the lease that each renewal of a hold sets
	Waiters int           // callers of the same client that wait for the lock
}

// Clients returns the client info for these IDs, omitting clients that publish none. With
// a PartialError, more may be missing.
func (r *Reader) Clients(ctx context.Context, ids ...string) (map[string]Client, error) {
	found := map[string]Client{}
	var unavailable error
	for batch := range slices.Chunk(ids, batchSize) {
		keys := make([]string, len(batch))
		for i, id := range batch {
			keys[i] = r.prefix + presence.KeyPrefix + id
		}
		clients, err := r.readClients(ctx, r.rdb, keys)
		if err = r.asPartial(ctx, err); IgnorePartial(err) != nil {
			return nil, err
		} else if err != nil {
			unavailable = err
		}
		maps.Copy(found, clients)
	}
	return found, unavailable
}

// AllClients returns all client info, by client ID. Like List, it scans all keys.
func (r *Reader) AllClients(ctx context.Context) (map[string]Client, error) {
	var mu sync.Mutex
	found := map[string]Client{}
	err := r.forEachMaster(ctx, func(ctx context.Context, node redis.UniversalClient) error {
		return scanKeys(ctx, node, "hash", EscapePattern(r.prefix+presence.KeyPrefix)+"*", func(keys []string) error {
			batch, err := r.readClients(ctx, node, keys)
			mu.Lock()
			defer mu.Unlock()
			for id, c := range batch {
				found[id] = c
			}
			return err
		})
	})
	return found, err
}

func (r *Reader) readClients(ctx context.Context, node redis.UniversalClient, keys []string) (map[string]Client, error) {
	ttls, err := pipeline(ctx, node, keys, func(p redis.Pipeliner, key string) *redis.DurationCmd {
		return p.PTTL(ctx, key)
	})
	if IgnorePartial(r.asPartial(ctx, err)) != nil {
		return nil, err
	}
	hashes, err := pipeline(ctx, node, keys, func(p redis.Pipeliner, key string) *redis.MapStringStringCmd {
		return p.HGetAll(ctx, key)
	})
	if IgnorePartial(r.asPartial(ctx, err)) != nil {
		return nil, err
	}
	found := map[string]Client{}
	for i, hash := range hashes {
		if id := strings.TrimPrefix(keys[i], r.prefix+presence.KeyPrefix); len(hash.Val()) > 0 {
			found[id] = r.parseClient(id, hash.Val(), ttls[i].Val())
		}
	}
	return found, err
}

// parseClient decodes a client key whose remaining TTL is left.
//
// The timestamps come from the client's clock, so they are compared only with each other,
// which avoids clock skew. The time since the key was written is derived from how much of
// its TTL has elapsed.
func (r *Reader) parseClient(id string, fields map[string]string, left time.Duration) Client {
	c := Client{ID: id, Name: fields["name"], Host: fields["host"], Program: fields["program"], Version: fields["version"]}
	c.PID, _ = strconv.Atoi(fields["pid"])
	at, _ := time.Parse(time.RFC3339, fields["at"])
	ttl, _ := strconv.Atoi(fields["ttl"])
	sinceWrite := max(0, time.Duration(ttl)*time.Millisecond-left)
	parse := func(field string) (activities []Activity) {
		var entries []presence.Entry
		_ = json.Unmarshal([]byte(fields[field]), &entries) // an invalid list is treated as empty
		for _, e := range entries {
			activities = append(activities, Activity{
				Lock: strings.TrimPrefix(e.Lock, r.prefix), Owner: e.Owner, Waiters: e.Waiters,
				Age: max(0, at.Sub(e.Since)+sinceWrite), Lease: time.Duration(e.Lease) * time.Millisecond,
			})
		}
		return activities
	}
	c.Holds, c.Waits = parse("holds"), parse("waits")
	return c
}
