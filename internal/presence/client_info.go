package presence

import (
	_ "embed"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A clientInfo maintains the client key, a hash that identifies the client and lists its
// long-running holds and waits. The package comment describes the fields.
//
// The key is written with separate commands, not batched with renewals. Otherwise Redis
// would reject the whole batch if the user lacks permission to write this key.
type clientInfo struct {
	client       *holding.Client
	key          string
	staticFields []any // the hash fields that never change
	// interval is how often the key is refreshed. It is also how long a hold or wait must
	// last before the key is created.
	interval time.Duration

	// Only scans use these fields, and they never overlap.
	holds, waits []Entry
	worthWriting bool      // they justify creating the key
	changed      bool      // since listsWritten
	listsWritten time.Time // when holds and waits were last sent
	hadCalls     bool      // the last write listed calls

	mu       sync.Mutex
	disabled bool          // the user lacks the ACL permission
	written  bool          // the key may exist
	inFlight chan struct{} // closed when the running command returns; nil if none

	acknowledged int64 // the sequence number of the last write that Redis confirmed
}

func (r *clientInfo) init(c Config) {
	r.client, r.key = c.Client, c.Key(KeyPrefix+c.ID)
	r.interval = max(c.Client.Backend.WatchdogTimeout/3, 3*time.Second)
	host, _ := os.Hostname()
	version := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		version = info.Main.Version
	}
	r.staticFields = []any{
		"started", formatTime(time.Now()), // first, for write_client.lua
		"name", c.Name[:min(len(c.Name), maxTextSize)], "host", host, "pid", strconv.Itoa(os.Getpid()),
		"program", filepath.Base(os.Args[0]), "version", version,
	}
}

// formatTime formats t in UTC with millisecond precision.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// setActivity records the holds and waits for the following updates.
func (r *clientInfo) setActivity(found activityScan) {
	isOld := func(a holding.Activity) bool { return time.Since(a.Since) >= r.interval }
	held, waited := toEntries(found.holds), toEntries(found.waits)
	for i := range held {
		held[i].AcquirerWaits = found.acquirers[held[i].Owner]
	}
	// A waiter in another process may soon look for a sampled span.
	r.worthWriting = slices.ContainsFunc(found.holds, isOld) || slices.ContainsFunc(found.waits, isOld) || len(found.acquirers) > 0 ||
		slices.ContainsFunc(held, func(e Entry) bool { return e.Span != "" })
	r.changed = r.changed || !slices.EqualFunc(held, r.holds, sameEntry) || !slices.EqualFunc(waited, r.waits, sameEntry)
	r.holds, r.waits = held, waited
}

// nextSeq returns the sequence number for a report whose calls are collected from now on.
func (r *clientInfo) nextSeq() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acknowledged + 1
}

// update brings the client key up to date. It creates the key once the activity is worth
// writing or there are calls, and deletes it when nothing is left. In between it rewrites
// the lists when they have changed or the TTL is due for a refresh. It writes calls every
// time, which proves to other clients that they are still waiting.
func (r *clientInfo) update(seq int64, calls string) {
	now := time.Now()
	if len(r.holds)+len(r.waits) == 0 && calls == "" {
		r.remove()
		r.listsWritten, r.hadCalls = time.Time{}, false
		return
	}
	if !r.worthWriting && calls == "" && !r.mayExist() {
		return
	}
	listsDue := r.changed || now.Sub(r.listsWritten) >= r.interval
	if !listsDue && calls == "" && !r.hadCalls {
		return
	}
	fields := slices.Concat([]any{"seq", seq}, r.staticFields, []any{"at", formatTime(now), "ttl", r.ttl(), "calls", calls})
	if listsDue {
		fields = append(fields, "holds", marshalEntries(r.holds), "waits", marshalEntries(r.waits))
	}
	if !r.send(writeInfo, seq, fields) {
		return
	}
	if r.hadCalls = calls != ""; listsDue {
		r.listsWritten, r.changed = now, false
	}
}

func toEntries(activities []holding.Activity) []Entry {
	entries := make([]Entry, len(activities))
	for i, a := range activities {
		e := Entry{
			Lock: a.Key, Owner: truncateOwnerIDs(a.Owner), Since: a.Since.UTC().Truncate(time.Millisecond),
			Lease: a.Lease.Milliseconds(), Waiters: a.Waiters, Site: a.Site.String(),
		}
		var span trace.SpanContext
		ignorePanic(func() { span = a.Span.SpanContext() })
		if span.IsValid() {
			e.Trace = span.TraceID().String()
			if span.IsSampled() {
				e.Span = span.SpanID().String()
			}
		}
		entries[i] = e
	}
	return entries
}

// maxOwnerIDs limits how many IDs are listed for a hold of many permits, to keep the
// client key small.
const maxOwnerIDs = 10

func truncateOwnerIDs(owner string) string {
	ids := strings.SplitN(owner, ",", maxOwnerIDs+1)
	return strings.Join(ids[:min(len(ids), maxOwnerIDs)], ",")
}

// sameEntry reports whether two entries are equal for the purpose of skipping a write. It
// ignores the number of waiters, which may change constantly.
func sameEntry(a, b Entry) bool {
	return a.Lock == b.Lock && a.Owner == b.Owner && a.Since.Equal(b.Since) && a.Span == b.Span && a.AcquirerWaits == b.AcquirerWaits
}

func (r *clientInfo) ttl() int64 { return 3 * r.interval.Milliseconds() }

// marshalEntries encodes entries. It omits the last ones if readers would ignore the whole list.
func marshalEntries(entries []Entry) string {
	for {
		text, _ := json.Marshal(entries) // cannot fail for these field types
		if len(text) <= maxListSize {
			return string(text)
		}
		entries = entries[:len(entries)/2]
	}
}

// The scripts that write and delete the client key.
var (
	//go:embed write_client.lua
	writeInfoSource string

	writeInfo  = redis.NewScript(writeInfoSource)
	deleteInfo = redis.NewScript(`return redis.call('DEL', KEYS[1])`)
)

// remove deletes the client key if it may exist.
func (r *clientInfo) remove() {
	if r.mayExist() {
		r.send(deleteInfo, 0, nil)
	}
}

// mayExist reports whether the client key may exist. It is always false after an ACL
// error.
func (r *clientInfo) mayExist() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written && !r.disabled
}

// send runs lua on a new goroutine, because the Redis client may block for a long
// time. It sends nothing and returns false if the previous command is still running or
// client info is disabled. The next scan makes up for a skipped write.
func (r *clientInfo) send(lua *redis.Script, seq int64, fields []any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.disabled || r.inFlight != nil {
		return false
	}
	done := make(chan struct{})
	r.inFlight = done
	if lua == writeInfo {
		r.written = true
	}
	go func() { // bounded by the Redis client's own timeouts
		args := append([]any{r.ttl()}, fields...)
		err := script.Recovered(func() error {
			return script.RunLua(r.client.Backend.Sender.BackgroundContext, r.client.Backend.Redis, lua, []string{r.key}, args...).Err()
		})
		script.ReloadSlotsAfter(r.client.Backend.Sender.BackgroundContext, r.client.Backend.Redis, err)
		r.mu.Lock()
		if err == nil {
			r.acknowledged = max(r.acknowledged, seq)
		}
		first := !r.disabled
		if r.disabled = r.disabled || script.IsPermissionDenied(err); err == nil && lua == deleteInfo {
			r.written = false
		}
		r.inFlight = nil
		r.mu.Unlock()
		if first && script.IsPermissionDenied(err) {
			r.client.Backend.Warn("client info disabled: no ACL permission to write the client key", "key", r.key, "error", err)
		}
		close(done)
	}()
	return true
}

// stopTimeout is how long Close waits for each command on the client key. If the deletion
// takes longer, the key expires soon anyway.
const stopTimeout = 200 * time.Millisecond

// stop deletes the client key.
func (r *clientInfo) stop() {
	// If a write is in flight, the first iteration waits for it and the second deletes.
	for range 2 {
		r.remove()
		r.mu.Lock()
		done := r.inFlight
		r.mu.Unlock()
		if done == nil {
			return
		}
		timer := time.NewTimer(stopTimeout)
		defer timer.Stop()
		select {
		case <-done:
		case <-timer.C:
			return
		}
	}
}
