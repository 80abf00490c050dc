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
	"github.com/holdfast-go/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A sight is a lock as people on call see it, also in JSON: docs/cli.md has the fields.
type sight struct {
	Name    string   `json:"name"`
	Kind    string   `json:"kind"`
	Holders []holder `json:"holders"`
	LeaseMS *int64   `json:"lease_ms"` // what is left; null: it has no end, or nobody has the lock
	Waiters *int     `json:"waiters"`  // null: not known
	Waiting []waiter `json:"waiting,omitempty"`

	Value *int64 `json:"value,omitempty"` // of a semaphore: free permits; of a latch: what is still to be counted down
	More  int    `json:"more,omitempty"`  // holders that are left out
}

type holder struct {
	Owner     string     `json:"owner"`
	Count     int        `json:"count"`
	Writes    bool       `json:"writes,omitempty"`
	HeldMS    *int64     `json:"held_ms"`    // null: not known
	RenewedMS *int64     `json:"renewed_ms"` // since the lease was last set; null: not known
	Client    clientInfo `json:"client"`
	LeaseMS   *int64     `json:"lease_ms,omitempty"` // of permits: what is left; none: they have no end

	callers int // of the same client that wait for the lock
}

type waiter struct {
	Owner   string     `json:"owner,omitempty"`
	WaitsMS *int64     `json:"waits_ms"`          // null: not known
	Callers int        `json:"callers,omitempty"` // so many calls of that client
	KeptMS  *int64     `json:"kept_ms,omitempty"` // of a place in a fair lock's queue
	Client  clientInfo `json:"client"`
}

// A clientInfo is what is known of a client.
type clientInfo struct {
	ID       string `json:"id"`
	Redisson bool   `json:"redisson,omitempty"`
	Name     string `json:"name,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Program  string `json:"program,omitempty"`
	Version  string `json:"version,omitempty"`
}

func infoOf(id string, c inspect.Client) clientInfo {
	parsed, err := uuid.Parse(id)
	return clientInfo{id, err == nil && parsed.Version() == 4, c.Name, c.Host, c.PID, c.Program, c.Version}
}

// String is short, and safe for a terminal.
func (c clientInfo) String() string {
	switch {
	case c.Host != "":
		return inspect.Text(fmt.Sprintf("%s %s/%d", cmp.Or(c.Name, c.Program), c.Host, c.PID))
	case c.Redisson:
		return "Redisson " + c.ID
	}
	return inspect.Text(c.ID)
}

// long tells all that is known of an owner's client.
func (c clientInfo) long(owner string) string {
	if _, thread, ok := strings.Cut(owner, ":"); c.Redisson && ok {
		return fmt.Sprintf("Redisson client %s, thread %s", c.ID, inspect.Text(thread))
	}
	if c.Host == "" {
		return c.String()
	}
	program := c.Program
	if c.Version != "" && c.Version != "(devel)" {
		program += " " + c.Version
	}
	return inspect.Text(fmt.Sprintf("%s on %s, pid %d (%s)", cmp.Or(c.Name, c.Program), c.Host, c.PID, program))
}

// sights tells of locks, who has them, and how many wait; if asked, also who waits.
func (d *desk) sights(ctx context.Context, locks []inspect.Lock, whoWaits bool) ([]sight, error) {
	listeners, err := d.reader.Subscribers(ctx, locks...)
	if err != nil && script.ClassOf(err) != script.Refused { // who may not ask sees the rest
		return nil, err
	}
	clients, gap := d.clients(ctx, locks, listeners, whoWaits)
	if err := inspect.IgnorePartial(gap); err != nil {
		return nil, err
	} else if gap != nil {
		fmt.Fprintln(d.stderr, "holdfast: what the holders and waiters tell of themselves may be missing:", gap)
	}
	type hold struct {
		inspect.Activity
		client string
	}
	held := map[string]hold{}      // by lock and owner
	waits := map[string][]waiter{} // by lock
	for id, c := range clients {
		for _, h := range c.Holds {
			for owner := range strings.SplitSeq(h.Owner, ",") { // ids of permits
				held[h.Lock+"\x00"+owner] = hold{h, id}
			}
		}
		for _, w := range c.Waits {
			waits[w.Lock] = append(waits[w.Lock], waiter{Owner: w.Owner, WaitsMS: milliseconds(w.Age), Callers: w.Waiters, Client: infoOf(id, c)})
		}
	}
	sights := make([]sight, len(locks))
	for i, l := range locks {
		s := sight{Name: l.Name, Kind: string(l.Kind), Holders: []holder{}, Value: l.Value, More: l.Omitted}
		if listeners != nil {
			s.Waiters = &listeners[i]
		}
		if len(l.Holders) > 0 && l.TTL != inspect.NoLease && !l.Kind.Counter() {
			s.LeaseMS = milliseconds(l.TTL)
		}
		for _, h := range l.Holders {
			left := l.TTL
			if l.Kind.Counter() {
				left = h.Left
			}
			owner := h.Owner // as its client tells it
			switch {
			case h.Writes:
				owner += ":write"
			case l.Kind == inspect.Semaphore:
				owner += "/" + strconv.Itoa(h.Count)
			}
			lasting, known := held[l.Name+"\x00"+owner]
			id := lasting.client
			if l.Kind != inspect.Permits {
				id = inspect.ClientOf(h.Owner)
			}
			told := holder{Owner: h.Owner, Count: h.Count, Writes: h.Writes, Client: infoOf(id, clients[id])}
			if known {
				told.HeldMS, told.callers = milliseconds(lasting.Age), lasting.Waiters
				if lasting.Lease > 0 {
					told.RenewedMS = milliseconds(max(0, lasting.Lease-left))
				}
			}
			if l.Kind.Counter() && left != inspect.NoLease {
				told.LeaseMS = milliseconds(left)
				if s.LeaseMS == nil || *told.LeaseMS < *s.LeaseMS {
					s.LeaseMS = told.LeaseMS // the first permit to come back
				}
			}
			s.Holders = append(s.Holders, told)
		}
		s.Waiting = waits[l.Name]
		slices.SortFunc(s.Waiting, func(a, b waiter) int { return cmp.Compare(*b.WaitsMS, *a.WaitsMS) })
		if len(l.Queue) > 0 {
			n := len(l.Queue)
			s.Waiters, s.Waiting = &n, queue(l.Queue, s.Waiting, clients)
		}
		sights[i] = s
	}
	return sights, nil
}

// clients are those that have to do with these locks. An owner names its client, and so does a place in a queue; any other waiter is
// found only among all clients.
func (d *desk) clients(ctx context.Context, locks []inspect.Lock, listeners []int, whoWaits bool) (map[string]inspect.Client, error) {
	var ids []string
	for i, l := range locks {
		if whoWaits && (len(l.Queue) == 0 && (listeners == nil || listeners[i] > 0) || l.Kind == inspect.Permits) {
			return d.reader.AllClients(ctx)
		}
		if l.Kind == inspect.Permits { // whose ids name nobody
			continue
		}
		for _, h := range l.Holders {
			ids = append(ids, inspect.ClientOf(h.Owner))
		}
		for _, place := range l.Queue {
			ids = append(ids, inspect.ClientOf(place.Owner))
		}
	}
	slices.Sort(ids)
	return d.reader.Clients(ctx, slices.Compact(ids)...)
}

// queue is who waits for a fair lock, in the order of Redis.
func queue(places []inspect.QueueEntry, told []waiter, clients map[string]inspect.Client) (all []waiter) {
	for _, place := range places {
		id := inspect.ClientOf(place.Owner)
		w := waiter{Owner: place.Owner, Client: infoOf(id, clients[id])}
		if i := slices.IndexFunc(told, func(w waiter) bool { return w.Owner == place.Owner }); i >= 0 {
			w.WaitsMS = told[i].WaitsMS
		}
		w.KeptMS = milliseconds(place.TTL)
		all = append(all, w)
	}
	return all
}

func milliseconds(d time.Duration) *int64 {
	ms := d.Milliseconds()
	return &ms
}

// age writes a time as kubectl does: 45s, 12m, 3h5m, 4d. nil is not known.
func age(ms *int64) string {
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

// heldFor is how long the lock has been held, by the holder that has had it longest.
func (s sight) heldFor() *int64 {
	var longest *int64
	for _, h := range s.Holders {
		if h.HeldMS != nil && (longest == nil || *h.HeldMS > *longest) {
			longest = h.HeldMS
		}
	}
	return longest
}

// kind is what it is.
func (s sight) kind() inspect.Kind { return inspect.Kind(s.Kind) }

// holder is who has the lock, in a few words.
func (s sight) holder() string {
	if s.kind().Counter() {
		return s.state()
	}
	switch len(s.Holders) {
	case 0:
		if w := s.kept(); w != nil {
			return "nobody, kept for " + w.Client.String()
		}
		return "-"
	case 1:
		return s.Holders[0].Client.String()
	}
	if i := slices.IndexFunc(s.Holders, func(h holder) bool { return h.Writes }); i >= 0 {
		return s.Holders[i].Client.String() // and it reads too
	}
	return fmt.Sprintf("%s, %s …", cli.Plural(len(s.Holders)+s.More, "reader"), s.Holders[0].Client)
}

// readers is how many have a read/write lock that nobody writes under.
func (s sight) readers() int {
	if s.kind() != inspect.ReadWrite || slices.ContainsFunc(s.Holders, func(h holder) bool { return h.Writes }) {
		return 0
	}
	return len(s.Holders) + s.More
}

// columns are the table's, for people.
var columns = []string{"NAME", "KIND", "HOLDER", "HELD", "WAITERS", "LEASE"}

func (s sight) row() []string {
	lease := age(s.LeaseMS)
	if s.LeaseMS == nil && len(s.Holders) > 0 {
		lease = "none"
	} else if w := s.kept(); w != nil {
		lease = age(w.KeptMS)
	}
	kind := s.Kind
	if s.isDoubtful() {
		kind += "?"
	}
	return []string{inspect.Text(s.Name), kind, s.holder(), age(s.heldFor()), s.waiters(), lease}
}

func (s sight) waiters() string {
	if s.Waiters == nil {
		return "-"
	}
	return strconv.Itoa(*s.Waiters)
}

// byAge has the longest held first, and behind them those of which that is not known.
func byAge(a, b sight) int {
	held := func(s sight) int64 {
		if ms := s.heldFor(); ms != nil {
			return *ms
		}
		return -1
	}
	return cmp.Or(cmp.Compare(held(b), held(a)), strings.Compare(a.Name, b.Name))
}
