package holding

import (
	"crypto/rand"
	"encoding/binary"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// A Driver builds the operations that every lock type has. It is stateless and sends
// nothing itself. engine.Traits describes how the types differ.
//
// All lock types use the same reply format. Renew replies {StatusOK, ttl} or
// {StatusNotHeld, 0}, and [DecodeRelease] lists the replies to Release.
type Driver interface {
	// Channel returns the pub/sub channel on which a waiting owner is notified of
	// releases.
	Channel(key, owner string) string

	// Acquire takes the lock or reenters it. before is the owner's current hold count.
	// The function engine.DecodeAcquire lists the forms of the reply.
	//
	// If the lock can be part of an atomic acquire of several locks, the script must have
	// a Rollback variant that notifies no waiters.
	Acquire(key, owner string, lease time.Duration, before int) script.Op
	// Renew makes the lock last for at least lease if owner holds it.
	Renew(key, owner string, lease time.Duration) script.Op
	// Release sets the owner's hold count to after, and removes the owner at 0. The count
	// is absolute, which makes Release idempotent. publish is the command that notifies
	// waiters; see backend.PublishMode.
	Release(key, owner string, after int, publish string) script.Op
}

// A PassOnFunc builds the operation that moves a lock from owner to the placeholder id,
// which no client trusts or renews. Minimum hold times, lock delays and GiveAway are built
// on it.
//
// The move is atomic, so the lock is never free in between. The operation is idempotent. It
// replies {StatusOK, PassedOn}, or {StatusNotHeld, 0} if neither owner nor id holds the lock.
type PassOnFunc func(key, owner, id string, lease time.Duration, bound TTLBound, publish string) script.Op

// A TTLBound says how the lease of a PassOn changes the lock's TTL.
type TTLBound string

// The values are arguments of the script.
const (
	AtMost  TTLBound = "most"
	AtLeast TTLBound = "least"
	Exactly TTLBound = "exact"
)

// A FindFunc builds an operation that replies {StatusOK, 0} if Redis has state of owner
// that a Release would remove, and otherwise {StatusNotHeld, 0}. It changes nothing, but
// fails on a server that accepts no writes.
type FindFunc func(key, owner string) script.Op

// Sharing describes how many owners a lock admits, and therefore what the next local
// waiter does after a caller has acquired it.
type Sharing uint8

const (
	// ExclusiveHandoff locks have one owner. All acquisitions are equivalent, so the
	// holder may hand the lock off to a local waiter.
	ExclusiveHandoff Sharing = iota
	// Exclusive locks have one owner, and every acquisition must go through Redis, which
	// enforces an order or issues a fencing token.
	Exclusive
	// Counted locks have several owners. When one caller succeeds, those that fit try.
	Counted
	// Shared locks have any number of owners. When one caller succeeds, all others try.
	Shared
)

// A Resource is the description of a lock that all its owners share.
type Resource struct {
	Backend *backend.Backend // the Client's
	Client  *Client

	Name       string        // as given by the caller
	Key        string        // the Redis key
	QueueName  waitline.Name // the local wait queue
	Lease      time.Duration // the lease of watchdog-renewed holds
	NoReentry  bool          // reentering a hold is an error
	HoldValue  string        // from WithValue; empty if there is none
	ContextKey any           // context key of the owner, boxed once

	// Polling is the policy of WithPolling, or nil. A lock that has one must not
	// subscribe.
	Polling func() backoff.BackOff

	// The remaining fields come from the lock type's engine.Traits.
	Kind      string
	Driver    Driver
	PassOn    PassOnFunc             // nil unless the lock is exclusive
	Find      FindFunc               // may be nil
	OwnerID   func(id string) string // may be nil
	Weight    int
	Sharing   Sharing
	ReadWrite bool // it is one side of a read/write lock
	Fair      bool // its waiters form a FIFO queue in Redis

	ReleasedByID bool
}

// IsExclusive reports whether the lock has one owner at a time.
func (r *Resource) IsExclusive() bool { return r.Sharing == ExclusiveHandoff || r.Sharing == Exclusive }

// A Client is the state that all owners of one holdfast client share.
type Client struct {
	Backend    *backend.Backend
	WaitQueues waitline.Queues[*Hold]
	Advisory   advisory.Tracker

	id       string // the prefix of every owner ID
	holders  holderIndex
	releases releaseLog
}

// NewClient returns a Client whose owners begin with id.
func NewClient(b *backend.Backend, id string) *Client {
	c := &Client{Backend: b, id: id, releases: releaseLog{open: map[string]*releaseBatch{}}}
	c.holders.byKey = map[string]keyHolders{}
	b.SetFailoverHandler(c)
	return c
}

// ID returns the client's ID.
func (c *Client) ID() string { return c.id }

// NewOwner returns an owner with a new ID that does not hold the lock yet. lease is the
// longest time that its first acquire can leave state in Redis.
func (r *Resource) NewOwner(lease time.Duration) *Owner {
	o := &Owner{Resource: r, backend: r.Backend, ID: r.storedID(r.Client.NewID()), lease: lease, jitter: r.Backend.RenewalJitter}
	o.holds = o.holdStorage[:0]
	return o
}

// storedID returns an owner's ID in the form that the lock type stores.
func (r *Resource) storedID(id string) string {
	if r.OwnerID != nil {
		return r.OwnerID(id)
	}
	return id
}

// NewID returns "<client id>:<number>" with a random number of 16 digits. That fits
// Redisson's thread ID, and tells an owner from the application's fields (see package
// otherdata). Two IDs are equal with a probability of about 1 in 10^16, which matters only
// if they meet at one lock.
//
// Other processes may have the same client ID: an earlier one with WithClientID, or the
// copies of a snapshot. Those copies would also share a counter or the state of math/rand,
// so each number comes from the operating system.
func (c *Client) NewID() string {
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	number := 1e15 + binary.LittleEndian.Uint64(random[:])%9e15
	var buf [64]byte // fits a UUID, a colon and a uint64
	return string(strconv.AppendUint(append(append(buf[:0], c.id...), ':'), number, 10))
}

// NewRetryState returns the retry state for a call on the lock.
func (r *Resource) NewRetryState() backend.RetryState {
	return backend.RetryState{Backend: r.Backend, Lock: r.Name, Key: r.Key}
}

// AdvisoryQueue returns the lock's advisory queue, which notifies waiters with publish.
func (r *Resource) AdvisoryQueue(publish string) advisory.Queue {
	return advisory.Queue{
		Key: r.Key, Counted: r.Sharing == Counted, ReadWrite: r.ReadWrite, Publish: publish,
		CountsReceivers: r.Backend.PublishMode.CountsReceivers() && !r.Backend.Topology.IsProxied(),
	}
}
