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

	queue = script.New("advisory.queue", queueSource)
	guard = script.New("advisory.guard", guardSource)
)

// Scripts returns the Lua scripts of the queue. They call the script that they wrap, so
// they run only as part of a [script.Program].
func Scripts() []*script.Script { return []*script.Script{queue, guard} }

const (
	// MessageNext tells a waiter that it has become the head, but cannot acquire yet.
	MessageNext = "next"
	// HeadDelay is how long a new head waits for its turn before it subscribes to the
	// shared channel. A release that does not know of the queue goes unnoticed for that
	// long.
	HeadDelay = 50 * time.Millisecond
)

// Exclusive is the demand of a waiter that needs the whole lock. A reader's demand is 1,
// and a semaphore waiter's is its number of permits.
const Exclusive = 1 << 32

// An Entry identifies one waiting call in the queue of a lock.
type Entry struct {
	key     string
	counted bool
	member  string // as stored in Redis
}

// Acquire wraps the first acquire of an owner. waited is how long the call has waited so
// far. Use [SplitReply] to decode the reply.
func (e Entry) Acquire(acquire script.Op, waited time.Duration, publish string) script.Op {
	return wrap(acquire, "acquire", publish, e.counted, e.member, waited)
}

// Leave returns the operation that removes the entry and passes its turn on.
func (e Entry) Leave(publish string) script.Op {
	return script.Op{Script: queue, Keys: []string{e.key}, Args: []any{"leave", publish, flag(e.counted), e.member, 0, "", 0}}
}

// Release wraps the last release of an owner, so that it offers the next turns. The reply
// is that of release. counted is true for a semaphore.
func Release(release script.Op, counted bool, publish string) script.Op {
	return wrap(release, "release", publish, counted, "", 0)
}

// Guard wraps an acquire, so that it replies {0, 0, 3} instead of overtaking a queue.
func Guard(acquire script.Op) script.Op {
	return withScript(acquire, guard, acquire.Script.Name)
}

func wrap(op script.Op, action, publish string, counted bool, member string, waited time.Duration) script.Op {
	return withScript(op, queue,
		action, publish, flag(counted), member, waited.Microseconds(), op.Script.Name, len(op.Args))
}

// withScript returns op for the script s, with prefix inserted before its arguments.
func withScript(op script.Op, s *script.Script, prefix ...any) script.Op {
	args := make([]any, 0, len(prefix)+len(op.Args))
	op.Script, op.Args = s, append(append(args, prefix...), op.Args...)
	return op
}

func flag(b bool) string {
	if b {
		return "1"
	}
	return "0"
}

// A Status is the state of the queue after an attempt.
type Status struct {
	Position int           // of the caller's entry: 1 is the head, 0 is not queued
	Length   int           // number of entries
	Retry    time.Duration // when a queued waiter must try again
	Err      error         // why the queue failed; the other fields are then zero
}

// SplitReply splits the reply to [Entry.Acquire] into the reply of the lock type's script
// and the state of the queue.
func SplitReply(reply script.Reply) (inner script.Reply, status Status) {
	n := len(reply.Values) - 3
	if reply.Err != nil {
		return reply, status
	}
	if n < 2 {
		return script.Reply{}, status // an empty reply counts as malformed
	}
	inner = script.Reply{Values: reply.Values[:n]}
	v, err := script.Reply{Values: reply.Values[n:]}.Ints(3)
	if err != nil {
		return inner, Status{Err: fmt.Errorf("%v", reply.Values[n+1])}
	}
	return inner, Status{Position: int(v[0]), Length: int(v[1]), Retry: time.Duration(v[2]) * time.Millisecond}
}
