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

// KeyPrefix begins the name of the key that a client has for itself; its id follows.
const KeyPrefix = "holdfast_client:"

// A report is the client's own key: a hash that says who the client is, what it has had for long, and what it waits for.
// docs/internals/wire-format.md has its fields. It goes out by itself: beside the renewals, a key that the user may not write would
// have all of them refused.
type report struct {
	*holding.Client
	key   string
	who   []any         // the fields that stay as they are
	every time.Duration // between two reports, and how old something is before there is one

	// What was told last; the look's own.
	at           time.Time
	held, waited []Entry

	mu      sync.Mutex
	off     bool          // this user may not
	written bool          // there may be a key
	sending chan struct{} // closed when the command under way is over; nil: none is
}

func (r *report) init(c Config) {
	r.Client, r.key = c.Client, c.Key(KeyPrefix+c.ID)
	r.every = max(c.Client.WatchdogTimeout/3, 3*time.Second)
	host, _ := os.Hostname()
	version := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		version = info.Main.Version
	}
	r.who = []any{
		"name", c.Name, "host", host, "pid", strconv.Itoa(os.Getpid()), "program", filepath.Base(os.Args[0]), "version", version,
		"started", moment(time.Now()),
	}
}

// moment writes a time by this machine's clock.
func moment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// An Entry is a hold or a wait as the key has it.
type Entry struct {
	Lock    string    `json:"lock"`            // its key
	Owner   string    `json:"owner,omitempty"` // "" of callers in line before a plain lock
	Since   time.Time `json:"since"`           // by the clock of its machine, as the field "at"
	Lease   int64     `json:"lease,omitempty"` // of a hold: what Redis is told with each renewal, ms
	Waiters int       `json:"waiters,omitempty"`
}

// look tells of all that lasts, once some of it is old enough and until there is nothing left: when that has changed, or the key is to be
// kept.
func (r *report) look(holds, waits []holding.Activity) {
	now := time.Now()
	isOld := func(l holding.Activity) bool { return now.Sub(l.Since) >= r.every }
	all := len(holds)+len(waits) > 0
	if all && !r.isThere() && !slices.ContainsFunc(holds, isOld) && !slices.ContainsFunc(waits, isOld) {
		return
	}
	if !all {
		r.remove()
		r.at = time.Time{}
		return
	}
	held, waited := entries(holds), entries(waits)
	if now.Sub(r.at) < r.every && slices.EqualFunc(held, r.held, same) && slices.EqualFunc(waited, r.waited, same) {
		return
	}
	fields := append(r.who[:len(r.who):len(r.who)], "at", moment(now), "ttl", r.ttl(), "holds", list(held), "waits", list(waited))
	if r.send(write, fields) {
		r.at, r.held, r.waited = now, held, waited
	}
}

func entries(all []holding.Activity) []Entry {
	told := make([]Entry, len(all))
	for i, l := range all {
		told[i] = Entry{l.Key, short(l.Owner), l.Since.UTC().Truncate(time.Millisecond), l.Lease.Milliseconds(), l.Waiters}
	}
	return told
}

// mostIDs are told of a hold that has many permits: the key is to stay small.
const mostIDs = 10

func short(owner string) string {
	ids := strings.SplitN(owner, ",", mostIDs+1)
	return strings.Join(ids[:min(len(ids), mostIDs)], ",")
}

// same tells whether an entry need not be told anew: how many callers wait may change all the time.
func same(a, b Entry) bool { return a.Lock == b.Lock && a.Owner == b.Owner && a.Since.Equal(b.Since) }

func (r *report) ttl() int64 { return 3 * r.every.Milliseconds() }

func list(entries []Entry) string {
	text, _ := json.Marshal(entries) // what it is made of can be written
	return string(text)
}

// What is done with the key.
var (
	write = redis.NewScript(`redis.call('HSET', KEYS[1], unpack(ARGV, 2)) return redis.call('PEXPIRE', KEYS[1], ARGV[1])`)
	wipe  = redis.NewScript(`return redis.call('DEL', KEYS[1])`)
)

// remove removes the key if there may be one.
func (r *report) remove() {
	if r.isThere() {
		r.send(wipe, nil)
	}
}

// isThere tells whether there may be a key.
func (r *report) isThere() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written && !r.off
}

// send sends one command at a time, and waits for none: the Redis client may hang for long. It tells whether it did; the next look
// makes good what is left out.
func (r *report) send(script *redis.Script, fields []any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.off || r.sending != nil {
		return false
	}
	over := make(chan struct{})
	r.sending = over
	if script == write {
		r.written = true
	}
	go func() { // ends with the Redis client's own timeouts
		err := r.run(script, append([]any{r.ttl()}, fields...))
		r.mu.Lock()
		first := !r.off
		if r.off = r.off || backend.IsPermissionDenied(err); err == nil && script == wipe {
			r.written = false
		}
		r.sending = nil
		r.mu.Unlock()
		if first && backend.IsPermissionDenied(err) {
			r.Warn("client info disabled: no ACL permission to write the client key", "key", r.key, "error", err)
		}
		close(over)
	}()
	return true
}

// run runs a script. A hook of the Redis client is somebody else's code, and this is a goroutine where nobody could recover from its
// panic.
func (r *report) run(script *redis.Script, args []any) (err error) {
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("holdfast: a hook of the Redis client panicked: %v", panicked)
		}
	}()
	return script.Run(r.Sender.BackgroundContext, r.Redis, []string{r.key}, args...).Err()
}

// leaveLimit is how long a client that is closed waits for its key to go. Otherwise that goes by itself, soon.
const leaveLimit = 200 * time.Millisecond

// leave removes the key.
func (r *report) leave() {
	for range 2 { // a report may be on its way
		r.remove()
		r.mu.Lock()
		over := r.sending
		r.mu.Unlock()
		if over == nil {
			return
		}
		timer := time.NewTimer(leaveLimit)
		defer timer.Stop()
		select {
		case <-over:
		case <-timer.C:
			return
		}
	}
}
