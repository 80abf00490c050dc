package presence

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// KeyPrefix is the prefix of the client key's name. The client ID follows it.
const KeyPrefix = "holdfast_client:"

// A clientInfo maintains the client key, a hash that identifies the client and lists its
// long-running holds and waits. docs/internals/wire-format.md describes the fields.
//
// The key is written with separate commands, not batched with renewals. Otherwise Redis
// would reject the whole batch if the user lacks permission to write this key.
type clientInfo struct {
	*holding.Client
	key          string
	staticFields []any // the hash fields that never change
	// interval is how often the key is refreshed. It is also how long a hold or wait must
	// last before the key is created.
	interval time.Duration

	// The last write. Only update uses these fields, and scans never overlap.
	lastWrite            time.Time
	lastHolds, lastWaits []Entry

	mu       sync.Mutex
	disabled bool          // the user lacks the ACL permission
	written  bool          // the key may exist
	inFlight chan struct{} // closed when the running command returns; nil if none
}

func (r *clientInfo) init(c Config) {
	r.Client, r.key = c.Client, c.Key(KeyPrefix+c.ID)
	r.interval = max(c.Client.WatchdogTimeout/3, 3*time.Second)
	host, _ := os.Hostname()
	version := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		version = info.Main.Version
	}
	r.staticFields = []any{
		"name", c.Name, "host", host, "pid", strconv.Itoa(os.Getpid()),
		"program", filepath.Base(os.Args[0]), "version", version,
		"started", formatTime(time.Now()),
	}
}

// formatTime formats t in UTC with millisecond precision.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// An Entry is a hold or a wait as it is stored in the client key.
type Entry struct {
	// Lock is the lock's Redis key.
	Lock string `json:"lock"`
	// Owner is empty for callers in a local wait queue.
	Owner string `json:"owner,omitempty"`
	// Since is by the client's clock, like the hash field "at".
	Since time.Time `json:"since"`
	// Lease is a hold's lease in milliseconds, as sent with each renewal.
	Lease   int64 `json:"lease,omitempty"`
	Waiters int   `json:"waiters,omitempty"`
}

// update brings the client key up to date. It creates the key once a hold or wait has
// lasted for an interval, and deletes it when none is left. In between it rewrites the
// key when the entries have changed or the TTL is due for a refresh.
func (r *clientInfo) update(holds, waits []holding.Activity) {
	now := time.Now()
	isOld := func(a holding.Activity) bool { return now.Sub(a.Since) >= r.interval }
	active := len(holds)+len(waits) > 0
	if active && !r.mayExist() && !slices.ContainsFunc(holds, isOld) && !slices.ContainsFunc(waits, isOld) {
		return
	}
	if !active {
		r.remove()
		r.lastWrite = time.Time{}
		return
	}
	held, waited := toEntries(holds), toEntries(waits)
	if now.Sub(r.lastWrite) < r.interval &&
		slices.EqualFunc(held, r.lastHolds, sameEntry) && slices.EqualFunc(waited, r.lastWaits, sameEntry) {
		return
	}
	fields := append(r.staticFields[:len(r.staticFields):len(r.staticFields)], "at", formatTime(now), "ttl", r.ttl(),
		"holds", marshalEntries(held), "waits", marshalEntries(waited))
	if r.send(writeInfo, fields) {
		r.lastWrite, r.lastHolds, r.lastWaits = now, held, waited
	}
}

func toEntries(activities []holding.Activity) []Entry {
	entries := make([]Entry, len(activities))
	for i, a := range activities {
		entries[i] = Entry{
			a.Key, truncateOwnerIDs(a.Owner), a.Since.UTC().Truncate(time.Millisecond),
			a.Lease.Milliseconds(), a.Waiters,
		}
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
	return a.Lock == b.Lock && a.Owner == b.Owner && a.Since.Equal(b.Since)
}

func (r *clientInfo) ttl() int64 { return 3 * r.interval.Milliseconds() }

func marshalEntries(entries []Entry) string {
	text, _ := json.Marshal(entries) // cannot fail for these field types
	return string(text)
}

// The scripts that write and delete the client key.
var (
	writeInfo  = redis.NewScript(`redis.call('HSET', KEYS[1], unpack(ARGV, 2)) return redis.call('PEXPIRE', KEYS[1], ARGV[1])`)
	deleteInfo = redis.NewScript(`return redis.call('DEL', KEYS[1])`)
)

// remove deletes the client key if it may exist.
func (r *clientInfo) remove() {
	if r.mayExist() {
		r.send(deleteInfo, nil)
	}
}

// mayExist reports whether the client key may exist. It is always false after an ACL
// error.
func (r *clientInfo) mayExist() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written && !r.disabled
}

// send runs script on a new goroutine, because the Redis client may block for a long
// time. It sends nothing and returns false if the previous command is still running or
// client info is disabled. The next scan makes up for a skipped write.
func (r *clientInfo) send(script *redis.Script, fields []any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.disabled || r.inFlight != nil {
		return false
	}
	done := make(chan struct{})
	r.inFlight = done
	if script == writeInfo {
		r.written = true
	}
	go func() { // bounded by the Redis client's own timeouts
		err := r.run(script, append([]any{r.ttl()}, fields...))
		r.mu.Lock()
		first := !r.disabled
		if r.disabled = r.disabled || backend.IsPermissionDenied(err); err == nil && script == deleteInfo {
			r.written = false
		}
		r.inFlight = nil
		r.mu.Unlock()
		if first && backend.IsPermissionDenied(err) {
			r.Warn("client info disabled: no ACL permission to write the client key", "key", r.key, "error", err)
		}
		close(done)
	}()
	return true
}

// run runs script and turns a panic into an error. A go-redis hook is user code, and the
// user cannot recover from a panic on this goroutine.
func (r *clientInfo) run(script *redis.Script, args []any) (err error) {
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("holdfast: a hook of the Redis client panicked: %v", panicked)
		}
	}()
	return script.Run(r.Sender.BackgroundContext, r.Redis, []string{r.key}, args...).Err()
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
