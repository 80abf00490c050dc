package inspect

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A Client is the client info that a holdfast client publishes after it has held or
// waited for a lock for some seconds. Redisson clients publish none, nor do clients that
// have it disabled. Its strings may contain anything; see [Brief].
type Client struct {
	ID      string
	Name    string // from WithClientInfo
	Host    string
	PID     int
	Program string
	Version string
	Holds   []Activity // only the oldest are published
	Waits   []Activity // only the oldest are published

	blocked          map[string]bool // the owners that its waiting calls carry
	hasInferredCalls bool            // see inferCalls
}

// Blocked reports whether the client waits for a lock while it holds one as owner. Only
// the lock of such an owner can be part of a deadlock, or stuck behind one.
func (c Client) Blocked(owner string) bool { return c.blocked[owner] }

// An Activity is a hold or a wait that is listed in client info.
type Activity struct {
	Lock    string
	Owner   string        // empty for callers in a local wait queue
	Age     time.Duration // how long it has lasted until now
	Lease   time.Duration // the lease that each renewal of a hold sets; 0 if unknown
	Waiters int           // callers of the same client that wait for the lock

	Site        string // the file and line that acquired a hold, or of the oldest waiting call
	Trace, Span string // the IDs of its span; Span only if that is sampled
}

// allLists are the lists of a client key.
var allLists = []string{"holds", "waits", "calls"}

// Clients returns the client info for these IDs, omitting clients that publish none. With
// a PartialError, more may be missing.
func (r *Reader) Clients(ctx context.Context, ids ...string) (map[string]Client, error) {
	clients, err := r.readClients(ctx, r.rdb, ids, allLists)
	return clients, r.asPartial(ctx, err)
}

// AllClients returns all client info, by client ID. Like List, it scans all keys.
func (r *Reader) AllClients(ctx context.Context) (map[string]Client, error) {
	var mu sync.Mutex
	found := map[string]Client{}
	prefix := r.prefix + presence.KeyPrefix
	err := r.forEachMaster(ctx, func(ctx context.Context, node redis.UniversalClient) error {
		return scanKeys(ctx, node, "hash", EscapePattern(prefix)+"*", func(keys []string) error {
			ids := make([]string, len(keys))
			for i, key := range keys {
				ids[i] = strings.TrimPrefix(key, prefix)
			}
			batch, err := r.readClients(ctx, node, ids, allLists)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(found, batch)
			return err
		})
	})
	return found, err
}

// readClients returns the clients that it could read, and the first error.
func (r *Reader) readClients(ctx context.Context, node redis.UniversalClient, ids, lists []string) (map[string]Client, error) {
	reports, err := r.readReports(ctx, node, ids, lists)
	clients := make(map[string]Client, len(reports))
	for id, report := range reports {
		clients[id] = r.newClient(id, report)
	}
	return clients, err
}

var clientIDPattern = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)

// readReports reads the given lists of client keys. It skips IDs that no client can have.
func (r *Reader) readReports(ctx context.Context, node redis.UniversalClient, ids, lists []string) (map[string]presence.Report, error) {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !clientIDPattern.MatchString(id) })
	reader := presence.Reader{Redis: node, Key: func(name string) string { return r.prefix + name }}
	reports, err := reader.Read(ctx, ids, lists...)
	if script.IsPermissionDenied(err) {
		return r.readReportsWithoutScript(ctx, node, ids)
	}
	return reports, err
}

// readReportsWithoutScript serves read-only users, who can list plain locks. It transfers
// even oversized fields.
func (r *Reader) readReportsWithoutScript(ctx context.Context, node redis.UniversalClient, ids []string) (map[string]presence.Report, error) {
	prefix := r.prefix + presence.KeyPrefix
	ttls, ttlErr := pipeline(ctx, node, ids, func(p redis.Pipeliner, id string) *redis.DurationCmd {
		return p.PTTL(ctx, prefix+id)
	})
	hashes, err := pipeline(ctx, node, ids, func(p redis.Pipeliner, id string) *redis.MapStringStringCmd {
		return p.HGetAll(ctx, prefix+id)
	})
	reports := map[string]presence.Report{}
	for i, id := range ids {
		if len(hashes[i].Val()) > 0 {
			reports[id] = presence.ParseReport(id, hashes[i].Val(), ttls[i].Val())
		}
	}
	return reports, cmp.Or(ttlErr, err)
}

func (r *Reader) newClient(id string, report presence.Report) Client {
	c := Client{
		ID: id, Name: report.Name, Host: report.Host, PID: report.PID, Program: report.Program, Version: report.Version,
		Holds: r.activities(report.Report, report.Holds), Waits: r.activities(report.Report, report.Waits),
		blocked: map[string]bool{}, hasInferredCalls: len(inferCalls(report)) > 0,
	}
	for _, call := range report.Calls {
		for _, owner := range call.Holds {
			c.blocked[owner] = true
		}
	}
	return c
}

// Values beyond these limits cannot come from a client.
const (
	maxDuration  = 20 * 365 * 24 * time.Hour
	maxOwnerSize = 1 << 10 // fits the permit IDs that a hold lists
)

// activities converts the entries of a report, omitting malformed ones.
func (r *Reader) activities(report waitgraph.Report, entries []presence.Entry) (activities []Activity) {
	for _, e := range entries {
		age, known := ageOf(e.Since, report)
		if !known || len(e.Owner) > maxOwnerSize {
			continue
		}
		a := Activity{
			Lock: strings.TrimPrefix(e.Lock, r.prefix), Owner: e.Owner, Age: age, Waiters: max(0, e.Waiters),
			Site: e.Site, Trace: e.Trace, Span: e.Span,
		}
		if e.Lease > 0 && e.Lease <= maxDuration.Milliseconds() {
			a.Lease = time.Duration(e.Lease) * time.Millisecond
		}
		activities = append(activities, a)
	}
	return activities
}

// ageOf returns how long ago a time in a report was, and whether that is plausible. Both
// timestamps come from the client's clock, which avoids clock skew.
func ageOf(since time.Time, report waitgraph.Report) (age time.Duration, known bool) {
	age = report.At.Sub(since)
	if since.IsZero() || age.Abs() > maxDuration || report.Age > maxDuration {
		return 0, false
	}
	return max(0, age+report.Age), true
}
