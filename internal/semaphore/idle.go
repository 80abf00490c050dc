package semaphore

import (
	_ "embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// This file implements WithIdleExpiry. idle.lua wraps each operation and leaves
//
//	TTL of the counter >= idle + the time until the last lease ends
//
// in the same script, so no key is ever without a TTL, even after a lost reply or a
// delayed duplicate.
//
// Holders. A holder trusts its permits only within a lease that Redis has recorded, so
// the semaphore outlives every hold by idle. That covers renewals, fixed leases, Extend
// and permits that another process will release, and needs no renewals of its own. After
// a holder is killed, the keys expire idle after its lease. Only a release shortens a
// TTL, and never below the formula.
//
// Waiters. A waiter's attempts do not suffice: it may poll rarely, sleep behind the head
// of the local wait queue, or yield in the advisory queue without running its script.
// The waiting calls of a client therefore share a keepAlive, whose interval is
// half of the minimum idle time. If no request gets through for idle, the semaphore
// expires with no lease left, so creating it again cannot exceed the limit.
//
// Clients without the option. Their waiters keep nothing alive. The
// holders of a PermitSemaphore extend a TTL to the end of their lease. Those of a
// Semaphore leave the counter's TTL alone, because it may come from Redisson's
// trySetPermits(permits, ttl). They keep the sorted set of holders instead, so an expiry
// is a deletion: they lose their holds, which count until then.
//
// The leases of other clients are in the formula whenever a client with the option runs it.
// Beyond that, holdersGrace keeps the holders of a Semaphore counted if their lease is at
// most a minute. Java's holders of a PermitSemaphore copy the counter's TTL to the sorted
// set and disappear with it, and Redisson does not record the holders of a Semaphore at all.
// In these two cases the limit can be exceeded.

//go:embed idle.lua
var idleSource string

var expireIdle = script.New("semaphore.idle", idleSource)

// holdersGrace is how much longer than its counter a Semaphore keeps its holders. No
// lease is granted or renewed without the counter, so any lease up to this length ends
// before its entry is removed. acquire.lua has the same value.
//
// A PermitSemaphore has no grace, because Redisson would add the expired permits to a
// counter that is missing or new.
const holdersGrace = time.Minute

// An idleExpiry applies WithIdleExpiry to operations. The zero value changes nothing.
type idleExpiry struct{ idle, grace time.Duration }

// wrap returns op with the TTLs set afterwards. Its keys must start with the counter and
// the holders.
func (e idleExpiry) wrap(op script.Op) script.Op {
	if e.idle == 0 {
		return op
	}
	return e.around(op, op.Script.Name)
}

// keepAliveOp returns the operation that only sets the TTLs.
func (e idleExpiry) keepAliveOp(key, holders string) script.Op {
	return e.around(script.Op{Keys: []string{key, holders}, Priority: script.IdleUpkeep}, "")
}

func (e idleExpiry) around(op script.Op, inner string) script.Op {
	return op.Within(expireIdle, script.Milliseconds(e.idle), script.Milliseconds(e.grace), inner)
}
