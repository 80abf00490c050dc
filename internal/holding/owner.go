package holding

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/watchdog"
)

// An Owner is who holds one lock in Redis: the holds that share one field of its
// hash, their trust window and their renewal. Its id is used for one acquisition,
// what is re-entered under it and who it is handed over to, then never again.
type Owner struct {
	*Resource
	ID          string
	AcquireData []int64 // of the acquire, beside the count: a fencing token alone, or a place in the order. Written before there is a hold

	// WaiterLease is how long a place in a queue can outlive the owner's last command, or 0.
	// It is set before the owner is used.
	WaiterLease time.Duration

	entry  watchdog.Entry
	zeroed atomic.Bool // an undo has sent a release to 0, so Unlock's own may find nothing

	// All that follows is guarded by mu. What is small comes first, which saves room.
	closed   bool // the client was closed, and has ended the holds
	undone   bool // an undo was started, or is about to be, which may send a release at any time
	reserved bool // an acquire or release is in flight, see Reserve
	giving   bool // its hold is being given away, see GiveAway

	mu        sync.Mutex
	holds     []*Hold           // those that owe an Unlock; once the owner has ended, only those that are kept, see Lapsed
	single    [1]*Hold          // the room for a single one, as mostly
	first     Hold              // the room for that one
	leaving   *Hold             // the one whose Unlock is under way; not among holds any more
	trusted   time.Time         // the lock is ours until then, whatever has become of Redis
	leased    time.Time         // readers only: end of the longest confirmed lease, less the margin
	renewed   time.Time         // sending of the confirmation from which the next renewal counts
	lease     time.Duration     // the longest lease that was sent
	early     time.Duration     // how much before its time the next renewal is sent
	ended     error             // nil while the owner may be re-entered
	late      []backend.Attempt // acquires that may still be executed, and take the lock or a place after a release; see MayArrive
	lastUndo  *rollback         // the most recently started one, see AwaitUndo
	keeping   *minHold          // nil: Redis need not keep the lock after the last hold
	handUntil time.Time         // the lock may be handed over until then
	free      chan struct{}     // closed when reserved ends; nil while nobody waits
}

// Token is the fencing token of a fenced lock's owner, otherwise 0.
func (o *Owner) Token() int64 {
	if len(o.AcquireData) == 1 {
		return o.AcquireData[0]
	}
	return 0
}

// window tells until when a lease that was confirmed is trusted: it counts from
// the sending of the copy that was answered, less a margin for clocks that run
// apart. The margin is 1 % of the lease but at least 10 ms, and never more than a
// quarter, or short leases could not be held at all.
func window(sent time.Time, lease time.Duration) time.Time {
	margin := max(lease/100, 10*time.Millisecond)
	return sent.Add(lease - min(margin, lease/4))
}

// reliable returns how much of a confirmed TTL an owner may rely on.
//
// Readers share one TTL. A Redisson reader's renewal sets it to Redisson's watchdog
// timeout, even if that shortens it. If that reader is then killed, a writer can enter
// one such timeout later, unless a renewal of ours restores the TTL first. So whatever
// its lease, a reader renews at the client's pace and trusts each confirmation for at
// most the client's watchdog timeout. If Redisson's timeout is no shorter, a reader whose
// renewals are lost ends before the TTL does. Duplicate renewals never shorten the TTL.
func (r *Resource) reliable(ttl time.Duration) time.Duration {
	if r.Sharing == Shared {
		return min(ttl, r.WatchdogTimeout)
	}
	return ttl
}

// leaseEnd is when a lease that has been confirmed by now is over in Redis, too: it counts whole milliseconds, and the
// last one to its end.
func leaseEnd(now time.Time, lease time.Duration) time.Time {
	return now.Add(time.Duration(script.Milliseconds(lease)+1) * time.Millisecond)
}

// Reserve waits until no acquire or release of the owner is in flight, and reserves the owner for the caller's: a release
// could overtake the re-entry that is to keep the lock. Free must follow.
//
// An Unlock that gives up while its release is in flight frees the owner all the same. That release may arrive after the next
// acquire. The count in Redis is too low then, until the next command of the owner: each says how many holds there are.
func (o *Owner) Reserve(ctx context.Context, stop <-chan struct{}) error {
	for {
		free := o.TryReserve()
		if free == nil {
			return nil
		}
		select {
		case <-free:
		case <-ctx.Done():
			return ctx.Err()
		case <-stop:
			return locking.ErrClosed
		}
	}
}

// TryReserve reserves the owner if nothing is in flight. Otherwise it returns a channel that is closed when that is over.
func (o *Owner) TryReserve() (free <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reserve()
}

// reserve is TryReserve under o.mu.
func (o *Owner) reserve() (free <-chan struct{}) {
	if !o.reserved {
		o.reserved = true
		return nil
	}
	if o.free == nil {
		o.free = make(chan struct{})
	}
	return o.free
}

// Free ends what the owner was reserved for.
func (o *Owner) Unreserve() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unreserve()
}

// unreserve is Free under o.mu.
func (o *Owner) unreserve() {
	o.reserved = false
	if o.free != nil {
		close(o.free)
		o.free = nil
	}
}

// Ended tells why the owner can no longer be re-entered, nil if it can: it looks at the clock
// too, because the watchdog may be late (a process that was stopped, say). An owner that has not had the
// lock yet has not ended.
func (o *Owner) EndCause() error {
	o.mu.Lock()
	ended, lapsed := o.ended, o.isOver(time.Now())
	o.mu.Unlock()
	if lapsed {
		o.Lapsed()
		return locking.ErrLost
	}
	return ended
}

// isOver tells whether the trust window has passed, and nobody has noticed yet. Under o.mu.
func (o *Owner) isOver(now time.Time) bool {
	return o.ended == nil && !o.renewed.IsZero() && !now.Before(o.trusted)
}

// Count is how many holds owe an Unlock.
func (o *Owner) Count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.holds)
}

// inRedis is how many holds Redis is to know of: one that is given away is there until that has been answered.
func (o *Owner) inRedis() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.giving {
		return len(o.holds) + 1
	}
	return len(o.holds)
}

// mostHolds bounds the hold count of one owner, far below what Redis and Lua count
// exactly. Only a test changes it.
var mostHolds = 1<<31 - 1

// Reentrant tells how many holds the owner has, or why it cannot be re-entered: ErrUnlocked if it has unlocked everything.
func (o *Owner) CheckReentry() (holds int, err error) {
	if err := o.EndCause(); err != nil {
		return 0, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.holds) == 0 {
		return 0, locking.ErrUnlocked // everything, or it was on its way and has not got the lock
	}
	if len(o.holds) >= mostHolds {
		return 0, fmt.Errorf("holdfast: owner %s has reached the limit of %d reentrant holds", o.ID, mostHolds)
	}
	return len(o.holds), nil
}

// Sending notes the lease of a command: what it may have locked is gone that long
// after. It tells whether the owner has not ended yet.
func (o *Owner) RecordLease(lease time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lease = max(o.lease, lease)
	return o.ended == nil
}

// Admit makes a hold of a confirmed acquisition. It fails if the answer came outside of its own trust window, or if the
// last hold of an owner that had some has been unlocked meanwhile: then it is no hold.
func (o *Owner) AddHold(h *Hold, sent time.Time, requested time.Duration) bool {
	lease := o.reliable(requested)
	o.mu.Lock()
	defer o.mu.Unlock()
	now, isFirst := time.Now(), o.renewed.IsZero()
	if o.ended != nil || !isFirst && len(o.holds) == 0 || !now.Before(window(sent, lease)) && !now.Before(o.trusted) {
		return false
	}
	if isFirst {
		// For about four round trips, so that callers of other clients hardly notice.
		o.handUntil = now.Add(min(4*now.Sub(sent), HandoffWindow))
	}
	h.owner, h.sent = o, sent.Sub(epoch)
	if !h.renews {
		h.kept = leaseEnd(now, requested)
	}
	h.count = max(o.Weight, len(o.holds)+1)
	o.holds = append(o.holds, h)
	o.confirm(sent, requested, requested)
	o.ScheduleScan()
	return true
}

// confirm takes note that Redis keeps the lock for a lease from sent on. The
// largest confirmation wins. ttl is the least TTL that the command left on the lock; it
// exceeds lease if a renewal restored the rest of an earlier lease. Under o.mu.
//
// After the window an answer "it is yours" still says that nobody else has been there, so a process that stood still goes
// on. Not so where a copy of the acquire may arrive late: that may have taken the lock anew, after somebody else had it.
func (o *Owner) confirm(sent time.Time, lease, ttl time.Duration) {
	if len(o.late) > 0 && !o.renewed.IsZero() && !time.Now().Before(o.trusted) {
		return
	}
	until := window(sent, lease)
	if o.Sharing == Shared {
		o.leased = later(o.leased, until)
		if until = window(sent, o.reliable(ttl)); until.After(o.leased) {
			until = o.leased
		}
	}
	o.trusted = later(o.trusted, until)
	// A short re-entry or Extend does not replace a renewal. If it postponed one, a series
	// of them would let the outer hold expire.
	if o.renewed.IsZero() || ttl >= o.reliable(o.renewedFor()) {
		o.renewed = later(o.renewed, sent)
	}
	o.lease = max(o.lease, lease)
	o.schedule()
}

// schedule tells the watchdog when to renew, if any hold wants it, and when the
// trust window ends; of an owner that has ended, until when it is kept in Redis. Under o.mu.
func (o *Owner) schedule() {
	every := o.reliable(o.Lease) / 3
	for _, h := range o.holds { // the shortest lease sets the pace
		if h.renews {
			every = min(every, h.lease/3)
		}
	}
	s := watchdog.Schedule{Retry: min(max(every/10, 20*time.Millisecond), time.Second), Deadline: o.trusted}
	if o.ended != nil {
		if s.Deadline = o.keptUntil(); s.Deadline.IsZero() {
			o.Watchdog.Remove(&o.entry)
			return
		}
	} else if at := o.renewed.Add(every - min(o.early, every/10)); o.wantsRenewal(at) || o.isToldAgain() {
		s.RenewAt = at
	}
	if !o.closed { // then nothing is renewed any more, the leases run out
		o.Watchdog.Put(&o.entry, o, s)
	}
}

// wantsRenewal tells whether a hold is to be kept by the watchdog at that time, or now if it is past. Under o.mu.
func (o *Owner) wantsRenewal(at time.Time) bool {
	return slices.ContainsFunc(o.holds, func(h *Hold) bool {
		return h.renews && (h.limit == 0 || h.limit > at.Sub(epoch) && h.limit > time.Since(epoch))
	})
}

// isToldAgain tells whether Redis is told of a lease that nobody wants to be longer, see Renewal: while somebody has the lock. Under o.mu.
func (o *Owner) isToldAgain() bool { return o.Sharing == Shared && len(o.holds) > 0 }

// keptUntil is when the last lease is over that one of the holds has asked for. Under o.mu.
func (o *Owner) keptUntil() (until time.Time) {
	for _, h := range o.holds {
		until = later(until, h.kept)
	}
	return until
}

// Renewal is the watchdog's question: what to send now.
func (o *Owner) Renewal() script.Op {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.holds) == 0 { // its release is on its way
		o.schedule()
		return script.Op{}
	}
	lease := o.renewedFor()
	if !o.wantsRenewal(time.Now()) {
		// This restores a shared TTL to the rest of the lease without extending it; see reliable.
		lease = time.Millisecond
	}
	return o.Driver.Renew(o.Key, o.ID, lease)
}

// renewedFor is the longest lease for which the watchdog renews one of the holds. Under o.mu.
func (o *Owner) renewedFor() time.Duration {
	lease := o.Lease
	for _, h := range o.holds {
		if h.renews {
			lease = max(lease, h.lease)
		}
	}
	return lease
}

// Renewed takes the answer to one copy of a renewal. Lost is lost at once; without
// an answer the window keeps running, and the watchdog sends another copy.
func (o *Owner) Renewed(answer script.Reply, sent time.Time) {
	v, err := renewal(answer)
	if err != nil {
		o.Tracer.Renewal("unknown")
		o.LogRenewalFailure(o.Name, err)
		o.mu.Lock()
		if o.ended == nil && !o.wantsRenewal(time.Now()) && !o.isToldAgain() {
			o.schedule() // a hold's limit has passed: nobody wants further copies
		}
		o.mu.Unlock()
		return
	}
	o.mu.Lock()
	isHeld := o.ended == nil && len(o.holds) > 0
	switch {
	case o.ended != nil:
	case !isHeld: // its release says what has become of it, and nobody wants further copies
		o.schedule()
	case v[0] != StatusNotHeld:
		o.early = rand.N(o.Lease / 30) // those that were acquired together drift apart
		ttl := time.Duration(v[1]) * time.Millisecond
		lease := min(o.renewedFor(), ttl) // the holds may have changed since it was sent
		if !o.wantsRenewal(time.Now()) {
			lease = time.Millisecond // the TTL was restored, but the lease was not extended
		}
		o.renewed = later(o.renewed, sent)
		o.confirm(sent, lease, ttl)
	}
	o.mu.Unlock()
	switch {
	case v[0] != StatusNotHeld:
		o.Tracer.Renewal("renewed")
	case isHeld: // otherwise its own release was first
		o.Tracer.Renewal("lost")
		o.End(Lost)
	}
}

// renewal reads the answer to a renewal, which asks for the lock's own key alone: one that has another type by now is
// not the owner's.
func renewal(answer script.Reply) ([]int64, error) {
	if isOtherType(answer.Err) {
		return []int64{StatusNotHeld, 0}, nil
	}
	return answer.Ints(2)
}

func isOtherType(err error) bool { return redis.HasErrorPrefix(err, "WRONGTYPE") }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
