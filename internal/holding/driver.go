package holding

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// A Driver is what a kind of lock does while somebody has it. It has no state and sends nothing.
//
// The answers of all kinds read alike. Renew: {1, ttl}, or {-1, 0} the owner does not have the lock. Release: {1, count} the
// owner has so many holds left, {-1, 0} it does not have the lock, {2, text} the lock is free, but its waiters could not be told.
type Driver interface {
	// Kind names the kind of lock for people: errors, spans, metrics.
	Kind() string
	// Sharing tells who may have the lock beside an owner.
	Sharing() Sharing
	// Side tells apart owners of one key that do not re-enter each other's holds, and do not wait in one line: readers and
	// writers, say. It is "" for a kind that has one side.
	Side() waitline.Side

	Renew(key, owner string, lease time.Duration) script.Op
	Release(key, owner string, after int, publish string) script.Op
}

// A Passing is a Driver whose lock may be left to an id that nobody trusts: to be kept for a while after Unlock, or to be given away.
type TransferDriver interface {
	Driver
	// PassOn gives the lock of an owner to another id, which nobody trusts or renews: the lock never falls free in between. It is
	// kept for at most that long; or, with least, for that long at least. Executed again it changes nothing. The answer is
	// {1, PassedOn}, or {-1, 0} neither has it.
	PassOn(key, owner, id string, lease time.Duration, least bool, publish string) script.Op
}

// A Named is a Driver whose owners are not called by their ids alone.
type OwnerIDDriver interface {
	Driver
	OwnerID(id string) string
}

// A Weighty is a Driver whose holds count for more than one.
type WeightedDriver interface {
	Driver
	Weight() int
}

// Sharing is what one owner of a lock means for the next one of the same client.
type Sharing uint8

const (
	// Passed: one has it, and may hand it over: one acquisition is as good as another.
	ExclusiveHandoff Sharing = iota
	// Exclusive: one has it, and each acquisition is Redis's to decide: it has an order there, or a token.
	Exclusive
	// Counted: several have it. Once one has got in, the next one may.
	Counted
	// Shared: any number has it. Once one has got in, all others may.
	Shared
)

// The first number of an answer.
const (
	StatusNotHeld       = -1 // the owner does not have the lock
	StatusBusy          = 0  // another owner has it
	StatusOK            = 1
	StatusPublishFailed = 2 // the lock is free, but its waiters could not be told
)

// PassedOn is the second number of an answer that says that another id has the owner's lock now.
const PassedOn = -1

// A Resource is a lock as its owners know it.
type Resource struct {
	*Client
	Name       string        // as the caller gave it
	Key        string        // as it is called in Redis
	QueueName  waitline.Name // of this client's callers who wait for it
	Driver     Driver
	Sharing    Sharing       // the driver's
	OwnerIDs   OwnerIDDriver // the driver, if it is one
	Weight     int           // of a hold whose owner has no other one; 0: 1
	Lease      time.Duration // of holds that have none of their own: the watchdog renews them
	NoReentry  bool          // its holds are never re-entered
	Polling    bool          // it was created with WithPolling, so it must not cause a subscription
	ContextKey any           // under which a context has the owner; made once
}

// A Client is what all owners of one client share.
type Client struct {
	*backend.Backend
	WaitQueues waitline.Queues[*Hold]

	id     string // the first part of each owner's
	number atomic.Uint64
}

// NewClient makes a client whose first owner has that number.
func NewClient(b *backend.Backend, id string, first uint64) *Client {
	c := &Client{Backend: b, id: id}
	c.number.Store(first - 1)
	return c
}

// NewOwner makes an owner that does not have the lock yet. What it may leave in Redis is gone after that lease.
func (r *Resource) NewOwner(lease time.Duration) *Owner {
	var room [64]byte // mostly 36 of a UUID, 1, and 20 at most
	id := strconv.AppendUint(append(append(room[:0], r.id...), ':'), r.number.Add(1), 10)
	o := &Owner{Resource: r, ID: string(id), lease: lease, early: r.RenewalJitter}
	if r.OwnerIDs != nil {
		o.ID = r.OwnerIDs.OwnerID(o.ID)
	}
	o.holds = o.single[:0]
	return o
}

// Freed reads the answer to a release that freed the lock, or to a ForceUnlock. Where the waiters could not be told it logs that:
// they find out by the end of the lease, or when they ask the next time.
func (r *Resource) LogIfPublishFailed(answer script.Reply) (unpublished bool) {
	if len(answer.Values) < 2 || answer.Values[0] != int64(StatusPublishFailed) {
		return false
	}
	r.Warn("lock released, but notifying its waiters failed", "lock", r.Name, "error", answer.Values[1])
	return true
}
