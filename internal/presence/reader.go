package presence

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A Reader reads client keys and the owners of locks. It implements waitgraph.Source. If
// a method fails for some keys, it returns the other results and the first error.
//
// It uses scripts, so that the primary answers and oversized values stay in Redis.
type Reader struct {
	Redis redis.UniversalClient
	Key   func(name string) string // maps the name of a client key to its Redis key
}

var (
	//go:embed read_client.lua
	readClientSource string
	readClient       = redis.NewScript(readClientSource)

	//go:embed read_fields.lua
	readFieldsSource string
	readFields       = redis.NewScript(readFieldsSource)
)

// Fields returns the hash fields of each lock, by key.
func (r Reader) Fields(ctx context.Context, keys []string) (fields map[string][]string, err error) {
	fields = map[string][]string{}
	for i, reply := range r.runEach(ctx, readFields, keys) {
		list, replyErr := reply.StringSlice()
		if replyErr == nil || !strings.Contains(replyErr.Error(), "WRONGTYPE") { // Redis 6.2 adds a prefix
			fields[keys[i]], err = list, cmp.Or(err, replyErr)
		}
	}
	return fields, err
}

// Reports returns the waiting calls of those clients that have a client key.
func (r Reader) Reports(ctx context.Context, clients []string) (map[string]waitgraph.Report, error) {
	full, err := r.Read(ctx, clients, "calls")
	reports := make(map[string]waitgraph.Report, len(full))
	for id, report := range full {
		reports[id] = report.Report
	}
	return reports, err
}

// Read returns the reports of those clients that have a client key, by ID. Of the lists
// "holds", "waits" and "calls", it reads the given ones.
func (r Reader) Read(ctx context.Context, clients []string, lists ...string) (reports map[string]Report, err error) {
	names := append([]string{"name", "host", "pid", "program", "version", "at", "ttl", "seq"}, lists...)
	var args []any
	for _, name := range names {
		args = append(args, name, maxSize(name))
	}
	keys := make([]string, len(clients))
	for i, id := range clients {
		keys[i] = r.Key(KeyPrefix + id)
	}
	reports = map[string]Report{}
	for i, reply := range r.runEach(ctx, readClient, keys, args...) {
		values, replyErr := reply.Slice()
		if err = cmp.Or(err, replyErr); len(values) != 1+len(names) {
			continue
		}
		fields := map[string]string{}
		for j, name := range names {
			fields[name], _ = values[1+j].(string)
		}
		left, _ := values[0].(int64)
		reports[clients[i]] = ParseReport(clients[i], fields, time.Duration(left)*time.Millisecond)
	}
	return reports, err
}

func maxSize(field string) int {
	switch field {
	case "holds", "waits":
		return maxListSize
	case "calls":
		return maxCallsSize
	}
	return maxTextSize
}

// runEach runs script once for each key.
func (r Reader) runEach(ctx context.Context, script *redis.Script, keys []string, args ...any) []*redis.Cmd {
	return RunEach(ctx, r.Redis, script, slices.Collect(slices.Chunk(keys, 1)), args...)
}

// pipelineSize limits how many scripts RunEach sends at once.
const pipelineSize = 500

// RunEach runs script once for each set of keys, in pipelines. It sends the source only if
// the server has not cached it.
func RunEach(ctx context.Context, rdb redis.UniversalClient, script *redis.Script, keySets [][]string, args ...any) []*redis.Cmd {
	replies := make([]*redis.Cmd, 0, len(keySets))
	for batch := range slices.Chunk(keySets, pipelineSize) {
		first := len(replies)
		pipe := rdb.Pipeline()
		for _, keys := range batch {
			replies = append(replies, script.EvalSha(ctx, pipe, keys, args...))
		}
		_, _ = pipe.Exec(ctx) // each command records its own error
		for i, keys := range batch {
			reloadSlots(rdb, replies[first+i].Err())
			if redis.HasErrorPrefix(replies[first+i].Err(), "NOSCRIPT") {
				replies[first+i] = script.Eval(ctx, pipe, keys, args...)
			}
		}
		if pipe.Len() > 0 {
			_, _ = pipe.Exec(ctx)
		}
	}
	return replies
}

// reloadSlots makes a cluster client reload its slot map if err is not a reply. Otherwise
// it would keep dialing a failed node for up to a minute.
func reloadSlots(rdb redis.UniversalClient, err error) {
	var reply redis.Error
	if cluster, ok := rdb.(*redis.ClusterClient); ok && err != nil && !errors.As(err, &reply) {
		cluster.ReloadState(context.Background())
	}
}
