package inspect

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A key does not reveal where a name mapper's prefix ends: "shop:stock" may be another lock
// than "stock". But a holdfast client also applies its mapper to its own keys and to the
// channel of force-unlock notifications, whose names are known.

const (
	// forceUnlockName is the lock name whose channel carries force-unlock notifications.
	forceUnlockName = "holdfast_freed"

	// A search scans only the first 10,000 or so keys of each server.
	searchBatches, searchBatchSize = 5, 2000

	maxPrefixes     = 100 // that a search returns
	maxPrefixLength = 256 // that is tried for a key
	maxClientSearch = 16  // locks for which FindClients tries all prefixes
)

var (
	ownKey = regexp.MustCompile(`(?s)^(.+)(?:` + presence.KeyPrefix + `[^:]+|` + script.MarkerName + `(?::\d+)?(?:` + script.EpochSuffix + `)?)$`)
	// A prefix with a hash tag gets no further braces.
	ownChannel = regexp.MustCompile(`(?s)^` + channelPrefix + `(?:\{(.+)` + forceUnlockName + `}|(.+)` + forceUnlockName + `)$`)

	channelPrefix = strings.TrimSuffix(keys.Channel("{"), "{")
)

// Prefixes returns the prefixes that holdfast clients use, at a bounded cost. complete is
// false if it could not scan all keys. It then still finds a client that has held a lock for
// some seconds, by its subscription.
func (r *Reader) Prefixes(ctx context.Context) (prefixes []string, complete bool) {
	channels, _ := r.channels(ctx, channelPrefix+"*"+forceUnlockName+"*") // the ACL may deny it
	for _, channel := range channels {
		if parts := ownChannel.FindStringSubmatch(channel); parts != nil {
			prefixes = append(prefixes, parts[1]+parts[2])
		}
	}
	found, complete := r.searchHashes(ctx, "?*holdfast_*")
	for _, key := range found {
		if parts := ownKey.FindStringSubmatch(key); parts != nil {
			prefixes = append(prefixes, parts[1])
		}
	}
	slices.Sort(prefixes)
	prefixes = slices.Compact(prefixes)
	return prefixes[:min(len(prefixes), maxPrefixes)], complete && len(prefixes) <= maxPrefixes
}

// HeldWithSuffix returns the key of a held lock that ends with a colon and name, or "". Its
// cost is bounded, so it may miss one.
func (r *Reader) HeldWithSuffix(ctx context.Context, name string) string {
	found, _ := r.searchHashes(ctx, "*:"+EscapePattern(name))
	slices.Sort(found)
	locks, _ := New(r.rdb, "").Locks(ctx, found[:min(len(found), maxPrefixes)]...)
	for _, l := range locks {
		if len(l.Holders) > 0 {
			return l.Name
		}
	}
	return ""
}

// searchHashes returns the matching hashes among the first keys of each server, and whether
// those were all keys.
func (r *Reader) searchHashes(ctx context.Context, pattern string) (found []string, complete bool) {
	var mu sync.Mutex
	var cut atomic.Bool
	err := r.forEachMaster(ctx, func(ctx context.Context, node redis.UniversalClient) error {
		cursor := uint64(0)
		for range searchBatches {
			batch, next, err := node.ScanType(ctx, cursor, pattern, searchBatchSize, "hash").Result()
			mu.Lock()
			found = append(found, batch...)
			mu.Unlock()
			if cursor = next; err != nil || cursor == 0 {
				return err
			}
		}
		cut.Store(true)
		return nil
	})
	return found, err == nil && !cut.Load()
}

// possiblePrefixes returns every prefix that a mapper may have added to produce key.
func possiblePrefixes(key string) (prefixes []string) {
	for n := range min(len(key), maxPrefixLength+1) {
		prefixes = append(prefixes, key[:n])
	}
	return prefixes
}

// FindClients returns client info that is stored under a prefix although the Reader has
// none. holders maps client IDs to a lock that each holds, whose name includes the prefix.
// Clients that it cannot read are omitted.
func (r *Reader) FindClients(ctx context.Context, holders map[string]string) map[string]Client {
	found := map[string]Client{}
	missing := slices.Sorted(maps.Keys(holders))
	for i := 0; r.prefix == "" && i < maxClientSearch && len(missing) > 0; i++ {
		id, prefixes := missing[0], possiblePrefixes(holders[missing[0]])
		exists, _ := pipeline(ctx, r.rdb, prefixes, func(p redis.Pipeliner, prefix string) *redis.IntCmd {
			return p.Exists(ctx, prefix+presence.KeyPrefix+id)
		})
		if at := slices.IndexFunc(exists, func(reply *redis.IntCmd) bool { return reply.Val() > 0 }); at >= 0 {
			reports, _ := New(r.rdb, prefixes[at]).readReports(ctx, r.rdb, missing, allLists)
			for id, report := range reports {
				found[id] = r.newClient(id, report)
			}
		}
		missing = slices.DeleteFunc(missing[1:], func(id string) bool { return found[id].ID != "" })
	}
	return found
}

// ForceUnlockChannels returns the channels on which a lock's holder may listen if its prefix
// differs from the Reader's: those with subscribers, or all if Redis does not count them.
func (r *Reader) ForceUnlockChannels(ctx context.Context, name string) (channels []string) {
	for _, prefix := range possiblePrefixes(r.prefix + name) {
		if prefix != r.prefix {
			channels = append(channels, keys.Channel(prefix+forceUnlockName))
		}
	}
	counts := subscriberCounts{}
	if r.countSubscribers(ctx, channels, counts) != nil {
		return channels
	}
	return slices.DeleteFunc(channels, func(channel string) bool { return counts[channel].clients() == 0 })
}
