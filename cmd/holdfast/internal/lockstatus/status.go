package lockstatus

import (
	"slices"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A Status is the state of a lock, semaphore, latch or rate limiter as the commands
// print it. Its JSON form is a stable interface, documented in [StatusHelp].
type Status struct {
	Name    string       `json:"name"`
	Kind    inspect.Kind `json:"kind"`
	Holders []Holder     `json:"holders"`
	LeaseMS *int64       `json:"lease_ms"` // remaining lease; nil if free or without a lease
	Waiters *int         `json:"waiters"`  // nil if unknown
	Waiting []Waiter     `json:"waiting,omitempty"`

	Value   *int64 `json:"value,omitempty"` // free permits, or the count of a latch
	Omitted int    `json:"more,omitempty"`  // holders that are not listed; for semaphores, those that expire last

	Limiter *Limiter `json:"limiter,omitempty"`
	PartOf  string   `json:"-"` // the rate limiter to which this key belongs, if any

	// Only show looks for pauses.
	RecoveryDelay *pause `json:"recovery_delay,omitempty"`
	FailoverGrace *pause `json:"failover_grace,omitempty"`

	// Only show and top look for deadlocks.
	Deadlocked bool       `json:"deadlocked,omitempty"` // it is part of a cycle
	Deadlocks  []Deadlock `json:"deadlocks,omitempty"`  // that it is part of or stuck behind
}

// A Holder is an owner that holds a lock or permits.
type Holder struct {
	Owner     string `json:"owner"`
	Count     int    `json:"count"`
	Writes    bool   `json:"writes,omitempty"`
	HeldMS    *int64 `json:"held_ms"`    // nil if unknown
	RenewedMS *int64 `json:"renewed_ms"` // time since the last renewal; nil if unknown
	Client    Client `json:"client"`
	LeaseMS   *int64 `json:"lease_ms,omitempty"` // remaining lease of permits; nil if they have none
	Site      string `json:"site,omitempty"`     // the file and line that acquired it
	TraceID   string `json:"trace_id,omitempty"`
	SpanID    string `json:"span_id,omitempty"` // only if the span is sampled

	// Only show reads values. JSON cannot represent a value that is not UTF-8, so that is
	// escaped in Value, and also given exactly.
	Value       string `json:"value,omitempty"`
	ValueBase64 []byte `json:"value_base64,omitempty"`

	localWaiters int  // callers of the same client that wait for the lock
	blocked      bool // it waits for another lock
}

// A Waiter is a waiting client, or an entry in the queue of a fair lock.
type Waiter struct {
	Owner   string `json:"owner,omitempty"`
	WaitsMS *int64 `json:"waits_ms"`          // nil if unknown
	Callers int    `json:"callers,omitempty"` // waiting callers in that client
	KeptMS  *int64 `json:"kept_ms,omitempty"` // time until the queue entry expires
	Client  Client `json:"client"`
}

// heldFor returns the age of the oldest hold in milliseconds, or nil if it is unknown.
func (s Status) heldFor() *int64 {
	var longest *int64
	for _, h := range s.Holders {
		if h.HeldMS != nil && (longest == nil || *h.HeldMS > *longest) {
			longest = h.HeldMS
		}
	}
	return longest
}

// readers returns the number of readers of a read/write lock, or 0 if it has a writer.
func (s Status) readers() int {
	if s.Kind != inspect.ReadWrite || slices.ContainsFunc(s.Holders, func(h Holder) bool { return h.Writes }) {
		return 0
	}
	return len(s.Holders) + s.Omitted
}

const reservedText = "reserved for the first waiter in its queue"

// reservedFor returns the waiter for which a free fair lock is reserved, or nil. That is
// the first one whose queue entry has not expired.
func (s Status) reservedFor() *Waiter {
	i := slices.IndexFunc(s.Waiting, func(w Waiter) bool { return w.KeptMS != nil && *w.KeptMS > 0 })
	if len(s.Holders) > 0 || i < 0 {
		return nil
	}
	return &s.Waiting[i]
}

// isUnverified reports whether the key may be application data that merely looks like a
// lock: it has no lease, and its owner is not a known client.
func (s Status) isUnverified() bool {
	return !s.Kind.Counter() && len(s.Holders) > 0 && s.LeaseMS == nil && !s.Holders[0].Client.Redisson && s.Holders[0].Client.Host == ""
}

// LongestWait returns the longest known wait in milliseconds, or -1.
func (s Status) LongestWait() int64 {
	longest := int64(-1)
	for _, w := range s.Waiting {
		if w.WaitsMS != nil {
			longest = max(longest, *w.WaitsMS)
		}
	}
	return longest
}
