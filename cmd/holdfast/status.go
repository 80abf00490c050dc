package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A lockStatus is the state of a lock, semaphore, latch or rate limiter as the commands
// print it. Its JSON form is a stable interface, documented in docs/cli.md.
type lockStatus struct {
	Name    string   `json:"name"`
	Kind    string   `json:"kind"`
	Holders []holder `json:"holders"`
	LeaseMS *int64   `json:"lease_ms"` // remaining lease; nil if free or without a lease
	Waiters *int     `json:"waiters"`  // nil if unknown
	Waiting []waiter `json:"waiting,omitempty"`

	Value   *int64 `json:"value,omitempty"` // free permits, or the count of a latch
	Omitted int    `json:"more,omitempty"`  // holders that are not listed; for semaphores, those that expire last

	Limiter *limiterStatus `json:"limiter,omitempty"`
	partOf  string         // the rate limiter to which this key belongs, if any

	RecoveryDelay *recoveryDelay `json:"recovery_delay,omitempty"` // only in show

	// Only show and top look for deadlocks.
	Deadlocked bool       `json:"deadlocked,omitempty"` // it is part of a cycle
	Deadlocks  []deadlock `json:"deadlocks,omitempty"`  // that it is part of or stuck behind
}

type holder struct {
	Owner     string     `json:"owner"`
	Count     int        `json:"count"`
	Writes    bool       `json:"writes,omitempty"`
	HeldMS    *int64     `json:"held_ms"`    // nil if unknown
	RenewedMS *int64     `json:"renewed_ms"` // time since the last renewal; nil if unknown
	Client    clientInfo `json:"client"`
	LeaseMS   *int64     `json:"lease_ms,omitempty"` // remaining lease of permits; nil if they have none
	Site      string     `json:"site,omitempty"`     // the file and line that acquired it
	TraceID   string     `json:"trace_id,omitempty"`
	SpanID    string     `json:"span_id,omitempty"` // only if the span is sampled

	// Only show reads values. JSON cannot represent a value that is not UTF-8, so that is
	// escaped in Value, and also given exactly.
	Value       string `json:"value,omitempty"`
	ValueBase64 []byte `json:"value_base64,omitempty"`

	localWaiters int  // callers of the same client that wait for the lock
	blocked      bool // it waits for another lock
}

type waiter struct {
	Owner   string     `json:"owner,omitempty"`
	WaitsMS *int64     `json:"waits_ms"`          // nil if unknown
	Callers int        `json:"callers,omitempty"` // waiting callers in that client
	KeptMS  *int64     `json:"kept_ms,omitempty"` // time until the queue entry expires
	Client  clientInfo `json:"client"`
}

// A clientInfo identifies a client. Only ID and Redisson are known for a client that has
// not published its client info.
type clientInfo struct {
	ID       string `json:"id"`
	Redisson bool   `json:"redisson,omitempty"`
	Name     string `json:"name,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Program  string `json:"program,omitempty"`
	Version  string `json:"version,omitempty"`
}

// newClientInfo recognizes a Redisson client by its ID, which is a version-4 UUID.
func newClientInfo(id string, c inspect.Client) clientInfo {
	parsed, err := uuid.Parse(id)
	return clientInfo{id, err == nil && parsed.Version() == 4, c.Name, c.Host, c.PID, c.Program, c.Version}
}

// String returns a short description that is safe to print in a terminal.
func (c clientInfo) String() string {
	switch {
	case c.Host != "":
		return fmt.Sprintf("%s %s/%d", inspect.Brief(cmp.Or(c.Name, c.Program)), inspect.Brief(c.Host), c.PID)
	case c.Redisson:
		return "Redisson " + inspect.Brief(c.ID)
	}
	return inspect.Brief(c.ID)
}

// usefulSite returns a call site of this client, or "" for "holdfast run". Its sites are
// lines of the CLI, and its name already identifies the job.
func (c clientInfo) usefulSite(site string) string {
	if strings.HasPrefix(c.Name, runClientPrefix) {
		return ""
	}
	return site
}

// describe returns a full description of the client that owner belongs to.
func (c clientInfo) describe(owner string) string {
	if _, thread, ok := strings.Cut(owner, ":"); c.Redisson && ok {
		return fmt.Sprintf("Redisson client %s, thread %s", inspect.Brief(c.ID), inspect.Brief(thread))
	}
	if c.Host == "" {
		return c.String()
	}
	program := c.Program
	if c.Version != "" && c.Version != "(devel)" {
		program += " " + c.Version
	}
	return fmt.Sprintf("%s on %s, pid %d (%s)",
		inspect.Brief(cmp.Or(c.Name, c.Program)), inspect.Brief(c.Host), c.PID, inspect.Brief(program))
}

// readStatuses combines locks with their waiter counts and the client info of their
// holders. If withWaiters is set, it also identifies the waiters, which may require a
// scan of all keys.
func (conn *redisConn) readStatuses(ctx context.Context, locks []inspect.Lock, withWaiters bool) ([]lockStatus, error) {
	subscribers, err := conn.reader.Subscribers(ctx, locks...)
	// If Redis refuses PUBSUB, the waiter counts stay unknown.
	if err != nil && script.ClassOf(err) != script.Refused {
		return nil, err
	}
	clients, partial := conn.relatedClients(ctx, locks, subscribers, withWaiters)
	if err := inspect.IgnorePartial(partial); err != nil {
		return nil, err
	} else if partial != nil {
		fmt.Fprintln(conn.stderr, "holdfast: details of holders and waiters may be missing:", partial)
	}
	type hold struct {
		inspect.Activity
		client string
	}
	held := map[string]hold{}      // by lock and owner
	waits := map[string][]waiter{} // by lock
	for id, c := range clients {
		for _, h := range c.Holds {
			for owner := range strings.SplitSeq(h.Owner, ",") { // a hold may list several permit IDs
				held[h.Lock+"\x00"+owner] = hold{h, id}
			}
		}
		for _, w := range c.Waits {
			waits[w.Lock] = append(waits[w.Lock], waiter{
				Owner: w.Owner, WaitsMS: milliseconds(w.Age), Callers: w.Waiters, Client: newClientInfo(id, c),
			})
		}
	}
	statuses := make([]lockStatus, len(locks))
	for i, l := range locks {
		s := lockStatus{Name: l.Name, Kind: string(l.Kind), Holders: []holder{}, Value: l.Value, Omitted: l.Omitted}
		s.partOf = l.PartOf
		if l.Limiter != nil {
			s.Limiter, s.Waiters = newLimiterStatus(l.Limiter), l.Limiter.Waiters
		} else if subscribers != nil {
			s.Waiters = &subscribers[i]
		}
		if len(l.Holders) > 0 && l.TTL != inspect.NoLease && !l.Kind.Counter() {
			s.LeaseMS = milliseconds(l.TTL)
		}
		for _, h := range l.Holders {
			left := l.TTL
			if l.Kind.Counter() {
				left = h.Left
			}
			owner := h.Owner // converted below to the form that client info uses
			switch {
			case h.Writes:
				owner += ":write"
			case l.Kind == inspect.Semaphore:
				owner += "/" + strconv.Itoa(h.Count)
			}
			activity, known := held[l.Name+"\x00"+owner]
			id := activity.client
			if l.Kind != inspect.Permits {
				id = waitgraph.ClientOf(h.Owner)
			}
			info := holder{Owner: h.Owner, Count: h.Count, Writes: h.Writes, Client: newClientInfo(id, clients[id])}
			if info.Value = jsonName(h.Value); info.Value != h.Value {
				info.ValueBase64 = []byte(h.Value)
			}
			info.blocked = clients[id].Blocked(owner)
			if known {
				info.HeldMS, info.localWaiters = milliseconds(activity.Age), activity.Waiters
				info.Site, info.TraceID, info.SpanID = info.Client.usefulSite(activity.Site), activity.Trace, activity.Span
				if activity.Lease > 0 {
					info.RenewedMS = milliseconds(max(0, activity.Lease-left))
				}
			}
			if l.Kind.Counter() && left != inspect.NoLease {
				info.LeaseMS = milliseconds(left)
				if s.LeaseMS == nil || *info.LeaseMS < *s.LeaseMS {
					s.LeaseMS = info.LeaseMS // the permit that expires first
				}
			}
			s.Holders = append(s.Holders, info)
		}
		s.Waiting = waits[l.Name]
		slices.SortFunc(s.Waiting, func(a, b waiter) int { return cmp.Compare(*b.WaitsMS, *a.WaitsMS) })
		if len(l.Queue) > 0 {
			n := len(l.Queue)
			s.Waiters, s.Waiting = &n, queueWaiters(l.Queue, s.Waiting, clients)
		}
		statuses[i] = s
	}
	return statuses, nil
}

// relatedClients returns the client info of the holders and waiters of these locks. An
// owner or a queue entry contains its client's ID, so those clients are read directly.
// Other waiters, and the holders of permits with IDs, can be found only by reading all
// clients.
func (conn *redisConn) relatedClients(ctx context.Context, locks []inspect.Lock, subscribers []int, withWaiters bool) (map[string]inspect.Client, error) {
	var ids []string
	for i, l := range locks {
		if l.Kind == inspect.RateLimiter { // client info does not include its waiters
			continue
		}
		if withWaiters && (len(l.Queue) == 0 && (subscribers == nil || subscribers[i] > 0) || l.Kind == inspect.Permits) {
			return conn.reader.AllClients(ctx)
		}
		if l.Kind == inspect.Permits { // a permit ID does not contain a client ID
			continue
		}
		for _, h := range l.Holders {
			ids = append(ids, waitgraph.ClientOf(h.Owner))
		}
		for _, entry := range l.Queue {
			ids = append(ids, waitgraph.ClientOf(entry.Owner))
		}
	}
	slices.Sort(ids)
	return conn.reader.Clients(ctx, slices.Compact(ids)...)
}

// queueWaiters returns the waiters for a fair lock in queue order, with the wait times
// that their clients have reported.
func queueWaiters(entries []inspect.QueueEntry, reported []waiter, clients map[string]inspect.Client) (all []waiter) {
	for _, entry := range entries {
		id := waitgraph.ClientOf(entry.Owner)
		w := waiter{Owner: entry.Owner, Client: newClientInfo(id, clients[id])}
		if i := slices.IndexFunc(reported, func(w waiter) bool { return w.Owner == entry.Owner }); i >= 0 {
			w.WaitsMS = reported[i].WaitsMS
		}
		w.KeptMS = milliseconds(entry.TTL)
		all = append(all, w)
	}
	return all
}

func milliseconds(d time.Duration) *int64 {
	ms := d.Milliseconds()
	return &ms
}

// formatDuration formats milliseconds compactly: 4.1s, 45s, 12m4s, 3h5m, 4d2h. It returns
// "-" for nil.
func formatDuration(ms *int64) string {
	if ms == nil {
		return "-"
	}
	d := time.Duration(*ms) * time.Millisecond
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
}

// heldFor returns the age of the oldest hold in milliseconds, or nil if it is unknown.
func (s lockStatus) heldFor() *int64 {
	var longest *int64
	for _, h := range s.Holders {
		if h.HeldMS != nil && (longest == nil || *h.HeldMS > *longest) {
			longest = h.HeldMS
		}
	}
	return longest
}

func (s lockStatus) kind() inspect.Kind { return inspect.Kind(s.Kind) }

// holderSummary returns the HOLDER column.
func (s lockStatus) holderSummary() string {
	if s.kind().Counter() {
		return s.counterSummary()
	} else if s.Limiter != nil {
		return s.limiterSummary()
	}
	switch len(s.Holders) {
	case 0:
		if w := s.reservedFor(); w != nil {
			return "reserved for " + w.Client.String()
		}
		return "-"
	case 1:
		return s.Holders[0].Client.String()
	}
	if i := slices.IndexFunc(s.Holders, func(h holder) bool { return h.Writes }); i >= 0 {
		return s.Holders[i].Client.String() // the writer also holds the read lock
	}
	return fmt.Sprintf("%s, %s …", cli.Plural(len(s.Holders)+s.Omitted, "reader"), s.Holders[0].Client)
}

// readers returns the number of readers of a read/write lock, or 0 if it has a writer.
func (s lockStatus) readers() int {
	if s.kind() != inspect.ReadWrite || slices.ContainsFunc(s.Holders, func(h holder) bool { return h.Writes }) {
		return 0
	}
	return len(s.Holders) + s.Omitted
}

// columns are the headings for lockStatus.row.
var columns = []string{"NAME", "KIND", "HOLDER", "HELD", "WAITERS", "LEASE"}

func (s lockStatus) row() []string {
	lease := formatDuration(s.LeaseMS)
	if s.LeaseMS == nil && len(s.Holders) > 0 {
		lease = "none"
	} else if w := s.reservedFor(); w != nil {
		lease = formatDuration(w.KeptMS)
	}
	kind := s.Kind
	if s.isUnverified() {
		kind += "?"
	}
	return []string{inspect.Text(s.Name), kind, s.holderSummary(), formatDuration(s.heldFor()), s.waiterCount(), lease}
}

func (s lockStatus) waiterCount() string {
	if s.Waiters == nil {
		return "-"
	}
	return strconv.Itoa(*s.Waiters)
}

// byAge sorts the longest held first, and locks of unknown age last.
func byAge(a, b lockStatus) int {
	held := func(s lockStatus) int64 {
		if ms := s.heldFor(); ms != nil {
			return *ms
		}
		return -1
	}
	return cmp.Or(cmp.Compare(held(b), held(a)), strings.Compare(a.Name, b.Name))
}

// patternHint returns advice if the name looks like a pattern, and nil otherwise.
func (s lockStatus) patternHint() error {
	if strings.ContainsAny(s.Name, "*?[") {
		return fmt.Errorf(`%s is treated as a name; to match a pattern, use "holdfast ls"`, inspect.Quoted(s.Name))
	}
	return nil
}

// freeError returns the error for a command that needs a held lock but found it free.
func (s lockStatus) freeError() error {
	if err := s.patternHint(); err != nil {
		return cli.Exit(cli.ExitFree, err)
	}
	if s.reservedFor() != nil {
		return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free, but %s", inspect.Quoted(s.Name), reservedText))
	}
	return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free", inspect.Quoted(s.Name)))
}

const reservedText = "reserved for the first waiter in its queue"

// reservedFor returns the waiter for which a free fair lock is reserved, or nil. That is
// the first one whose queue entry has not expired.
func (s lockStatus) reservedFor() *waiter {
	i := slices.IndexFunc(s.Waiting, func(w waiter) bool { return w.KeptMS != nil && *w.KeptMS > 0 })
	if len(s.Holders) > 0 || i < 0 {
		return nil
	}
	return &s.Waiting[i]
}

// readLocks returns the status of the named locks. With an inspect.PartialError, some are
// missing.
func (conn *redisConn) readLocks(ctx context.Context, names ...string) ([]lockStatus, error) {
	locks, partial := conn.reader.LocksWithValues(ctx, names...)
	err := inspect.IgnorePartial(partial)
	if err == nil {
		err = conn.reader.Count(ctx, locks)
	}
	if err != nil || len(locks) == 0 {
		return nil, cmp.Or(err, partial)
	}
	statuses, err := conn.readStatuses(ctx, locks, true)
	return statuses, cmp.Or(err, partial)
}

// isUnverified reports whether the key may be application data that merely looks like a
// lock: it has no lease, and its owner is not a known client.
func (s lockStatus) isUnverified() bool {
	return !s.kind().Counter() && len(s.Holders) > 0 && s.LeaseMS == nil && !s.Holders[0].Client.Redisson && s.Holders[0].Client.Host == ""
}

// longestWait returns the longest known wait in milliseconds, or -1.
func (s lockStatus) longestWait() int64 {
	longest := int64(-1)
	for _, w := range s.Waiting {
		if w.WaitsMS != nil {
			longest = max(longest, *w.WaitsMS)
		}
	}
	return longest
}
