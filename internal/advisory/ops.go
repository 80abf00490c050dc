package advisory

import (
	_ "embed"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

var (
	//go:embed queue.lua
	queueSource string
	//go:embed guard.lua
	guardSource string
	//go:embed member.lua
	memberSource string
	//go:embed undo.lua
	undoSource string
	//go:embed lease.lua
	leaseSource string

	queue  = script.New("advisory.queue", queueSource)
	guard  = script.New("advisory.guard", guardSource)
	member = script.New("advisory.member", memberSource).WithVariants(undo, nil, nil)
	undo   = script.New("advisory.undo", undoSource)
	lease  = script.New("advisory.lease", leaseSource)
)

// Scripts returns the Lua scripts of the queue. Most call the script that they wrap, so
// they run only as part of a [script.Program].
func Scripts() []*script.Script { return []*script.Script{queue, guard, member, undo, lease} }

// MessageNext tells a waiter that it has become the head, but cannot acquire yet.
const MessageNext = "next"

// The timing of waiters. The leases in queue.lua depend on it.
const (
	// HeadDelay is how long a new head waits for its turn before it subscribes to the
	// shared channel. A release that does not know of the queue goes unnoticed for that
	// long.
	HeadDelay = 50 * time.Millisecond
	// CheckInterval is how often a waiter checks its entry, unless it rests.
	CheckInterval = 600 * time.Millisecond
	// RestInterval is how often a resting waiter checks its entry.
	RestInterval = 5 * time.Second
	// RestLease is the lease of a resting entry, and the TTL of the queue's keys.
	RestLease = 21 * time.Second
	// MarkLease is the TTL of a queued writer's mark, which each check renews.
	MarkLease = 6 * time.Second
)

// Exclusive is the demand of a waiter that needs the whole lock. A reader's demand is 1,
// and a semaphore waiter's is its number of permits.
const Exclusive = 1 << 32

// A Queue builds the operations on the advisory queue of one lock.
type Queue struct {
	Key       string
	Counted   bool // the lock is a semaphore
	ReadWrite bool
	Publish   string // PUBLISH, SPUBLISH or BOTH
	// CountsReceivers means that the reply to Publish counts every subscriber. If that is
	// wrong, waiters get less time to respond, and releases wake more of them.
	CountsReceivers bool
}

// A Waiter describes the caller of an operation.
type Waiter struct {
	Entry  string        // from Tracker.NewEntry
	Waited time.Duration // which determines the place of a new entry
	Late   bool          // unless it acquires, it leaves a queue that has other entries
	RestIf RestCondition

	JoinsOnly bool // it gets no entry unless the lock already has a queue
}

// A RestCondition is when a waiter behind the head may rest. [Status.Unchanged] returns
// the usual one.
type RestCondition int64

const (
	NeverRest  RestCondition = 0  // the lock has just changed hands
	AlwaysRest RestCondition = -1 // the waiter has not seen the lock change hands
)

// Acquire wraps the first acquire of an owner. Use [SplitReply] to decode the reply.
func (q Queue) Acquire(acquire script.Op, w Waiter) script.Op {
	if w.JoinsOnly {
		return q.wrap(acquire, "join", w)
	}
	return q.wrap(acquire, "acquire", w)
}

// AcquireMember is like Acquire, for the first operation of a [script.Atomic]. If that is
// rolled back, the waiter has left the queue and passed its turn on.
func (q Queue) AcquireMember(acquire script.Op, w Waiter) script.Op {
	return q.Acquire(acquire, w).Within(member, acquire.Script.Rollback.Name)
}

// Check returns the operation that renews an entry and reports its status, but acquires
// nothing. For a semaphore, holders is the key of its holders. Use [SplitReply] to decode
// the reply.
func (q Queue) Check(w Waiter, holders string) script.Op {
	op := script.Op{Keys: []string{q.Key}}
	if q.Counted {
		op.Keys = append(op.Keys, holders)
	}
	return q.wrap(op, "check", w)
}

// CheckLease replaces Check for a waiter without an entry, if the lock is plain or fenced. The
// reply is that of an acquire which found the lock busy, with a TTL of -2 if it is free.
func (q Queue) CheckLease() script.Op { return script.Op{Script: lease, Keys: []string{q.Key}} }

// Leave returns the operation that removes an entry and passes its turn on.
func (q Queue) Leave(entry string) script.Op {
	return q.wrap(script.Op{Keys: []string{q.Key}}, "leave", Waiter{Entry: entry})
}

// Release wraps the last release of an owner, so that it offers the next turns. The reply
// is that of release.
func (q Queue) Release(release script.Op) script.Op { return q.wrap(release, "release", Waiter{}) }

// Guard wraps an acquire, so that it replies {0, 0, 3} instead of overtaking a queue.
func Guard(acquire script.Op) script.Op { return acquire.Within(guard, acquire.Script.Name) }

func (q Queue) wrap(op script.Op, action string, w Waiter) script.Op {
	var inner, readWriteKey string
	if op.Script != nil {
		inner = op.Script.Name
	}
	if q.ReadWrite {
		readWriteKey = q.Key
	}
	return op.Within(queue, action, q.Publish, flag(q.CountsReceivers), flag(q.Counted), readWriteKey,
		w.Entry, w.Waited.Microseconds(), flag(w.Late), int64(w.RestIf), inner)
}

func flag(b bool) string {
	if b {
		return "1"
	}
	return "0"
}

// A Position is where a waiter is in the queue.
type Position int

const (
	NotQueued Position = iota
	First
	Behind
)

// A Status is the state of the queue after an acquire or a check.
type Status struct {
	Position Position
	Length   int           // number of entries
	Resting  bool          // the entry needs a check only every RestInterval
	Due      time.Duration // when a queued waiter must make an attempt at the latest

	// After a semaphore was acquired, the queue needs Reserved of the free permits. They
	// are reserved against calls that have waited for less than HeadWaited.
	Reserved   int64
	HeadWaited time.Duration

	Err error // why the queue failed; the other fields are then zero

	headArrival int64
}

// Unchanged returns the condition that the queue still has the same head.
func (s Status) Unchanged() RestCondition { return RestCondition(s.headArrival) }

// SplitReply splits the reply to [Queue.Acquire] or [Queue.Check] into the reply of the
// lock type's script and the state of the queue.
func SplitReply(reply script.Reply) (inner script.Reply, status Status) {
	const statusLen = 7
	n := len(reply.Values) - statusLen
	if reply.Err != nil {
		return reply, status
	}
	if n < 2 {
		return script.Reply{}, status // an empty reply counts as malformed
	}
	inner = script.Reply{Values: reply.Values[:n]}
	v, err := script.Reply{Values: reply.Values[n:]}.Ints(statusLen)
	if err != nil {
		return inner, Status{Err: script.ExplainRestriction(fmt.Errorf("%v", reply.Values[n+1]))}
	}
	return inner, Status{
		Position: Position(v[0]), Length: int(v[1]), Resting: v[2] == 1, Due: time.Duration(v[3]) * time.Millisecond,
		headArrival: v[4], HeadWaited: time.Duration(v[5]) * time.Microsecond, Reserved: v[6],
	}
}
