package presence

import (
	"cmp"
	"context"
	_ "embed"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A Reader reads client keys and the owners of locks. It implements waitgraph.Source. If
// a method fails for some keys, it returns the other results and the first error.
//
// It uses scripts, so that the primary replies and oversized values stay in Redis.
type Reader struct {
	Redis redis.UniversalClient
	Key   func(name string) string // maps the name of a client key to its Redis key
	// MayPipeline reports whether a key arrives in a pipeline as it does alone, which a hook
	// of the Redis client may prevent. nil means that it does.
	MayPipeline func() bool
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
	runs := make([]scriptRun, len(keys))
	for i := range keys {
		runs[i].keys = keys[i : i+1]
	}
	fields = map[string][]string{}
	for i, reply := range r.runAll(ctx, readFields, runs) {
		list, replyErr := reply.StringSlice()
		if replyErr == nil || !strings.Contains(replyErr.Error(), "WRONGTYPE") { // Redis 6.2 adds a prefix
			fields[keys[i]], err = list, cmp.Or(err, replyErr)
		}
	}
	return fields, err
}

// Reports returns the waiting calls of those clients that have a client key.
func (r Reader) Reports(ctx context.Context, clients []string) (map[string]waitgraph.Report, error) {
	return callsOf(r.Read(ctx, clients, "calls"))
}

// Carriers is like Reports for the clients of owners, but omits most calls that carry none
// of them.
func (r Reader) Carriers(ctx context.Context, owners []string) (map[string]waitgraph.Report, error) {
	return callsOf(r.readAbout(ctx, owners, "calls"))
}

func callsOf(full map[string]Report, err error) (map[string]waitgraph.Report, error) {
	reports := make(map[string]waitgraph.Report, len(full))
	for id, report := range full {
		reports[id] = report.Report
	}
	return reports, err
}

// Read returns the reports of those clients that have a client key, by ID. Of the lists
// "holds", "waits" and "calls", it reads the given ones.
func (r Reader) Read(ctx context.Context, clients []string, lists ...string) (map[string]Report, error) {
	return r.read(ctx, clients, nil, lists)
}

// maxFilter is how many owners Redis searches for in one list. Each search blocks the
// server for the length of the list, so with more owners it sends the whole list.
const maxFilter = 50

// readAbout is like Read for the clients of owners, but Redis omits the entries that name
// none of them. If every waiting client read the whole lists of every client that blocks
// it, the traffic would grow with the square of the fleet.
func (r Reader) readAbout(ctx context.Context, owners []string, list string) (map[string]Report, error) {
	filters := map[string][]string{}
	for _, owner := range slices.Compact(slices.Sorted(slices.Values(owners))) {
		client := waitgraph.ClientOf(owner)
		filters[client] = append(filters[client], owner)
	}
	clients := slices.Sorted(maps.Keys(filters))
	maps.DeleteFunc(filters, func(_ string, owners []string) bool { return len(owners) > maxFilter })
	return r.read(ctx, clients, filters, []string{list})
}

// read reads client keys. filters has the owners of interest for each client that is not
// to be read completely.
func (r Reader) read(ctx context.Context, clients []string, filters map[string][]string, lists []string) (reports map[string]Report, err error) {
	names := append([]string{"name", "host", "pid", "program", "version", "at", "ttl", "seq"}, lists...)
	var args []any
	for _, name := range names {
		args = append(args, name, maxSize(name))
	}
	runs := make([]scriptRun, len(clients))
	for i, id := range clients {
		runs[i] = scriptRun{[]string{r.Key(KeyPrefix + id)}, append([]any{strings.Join(filters[id], " ")}, args...)}
	}
	reports = map[string]Report{}
	for i, reply := range r.runAll(ctx, readClient, runs) {
		values, replyErr := reply.Slice()
		if err = cmp.Or(err, replyErr); len(values) != 1+len(names) {
			continue
		}
		fields := map[string]string{}
		for j, name := range names {
			fields[name], _ = values[1+j].(string)
		}
		left, _ := values[0].(int64)
		report := ParseReport(clients[i], fields, time.Duration(left)*time.Millisecond)
		report.Partial = filters[clients[i]] != nil
		reports[clients[i]] = report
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
