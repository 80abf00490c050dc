package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/otherdata"
	"github.com/holdfast-go/holdfast/internal/script"
)

// An AcquireReply is the decoded reply to the acquire of an owner that did not hold the
// lock yet.
type AcquireReply struct {
	Status int64 // holding.StatusOK, StatusBusy or StatusNotHeld

	// Reason and RetryAfter are set unless the lock was acquired. RetryAfter is when to
	// try again if no notification arrives.
	Reason     BusyReason
	RetryAfter time.Duration
	// DelayEnd is by when the lock delay ends that has the lock. It is zero if there is none.
	DelayEnd time.Time

	Token int64     // the fencing token of an acquired fenced lock
	Free  int64     // the permits that are left after a semaphore was acquired
	Fair  FairPlace // set by FairQueueDriver.DecodeQueueReply
}

// Acquired reports whether Redis granted the lock.
func (r AcquireReply) Acquired() bool { return r.Status == holding.StatusOK }

// A BusyReason is why an acquire did not get the lock.
type BusyReason uint8

const (
	// Held means that another owner holds the lock, and its lease ends after RetryAfter.
	Held BusyReason = iota + 1
	// HeldWithoutTTL means that the key exists but never expires. It may not be a lock.
	HeldWithoutTTL
	// Taken means that other holders or waiters are in the way, for an unknown time.
	Taken
	// WriterWaits means that a reader yields to a waiting writer.
	WriterWaits
	// Oversized means that the request exceeds the size of the semaphore.
	Oversized
	// PermitsUnset means that the semaphore does not exist.
	PermitsUnset
	// QueueExists means that advisory.Guard found a queue and made no attempt.
	QueueExists
	// WaitersAhead means that the caller is not first in a fair lock's queue.
	WaitersAhead
)

// causes explains the reasons for which a lock may be refused although it has no holder.
var causes = map[BusyReason]string{
	HeldWithoutTTL: "the key has no TTL, so it may be other data instead of a lock",
	WriterWaits:    "a waiting writer has priority over new readers",
	Oversized:      "the semaphore has fewer permits in total than requested, unless Redisson clients hold the rest",
	PermitsUnset:   "the semaphore's permits have not been set",
	WaitersAhead:   "other waiters were ahead in the queue, where a dead one stays until it expires; 'holdfast show' lists them",
}

// flagReasons maps the flag of a reply {0, ms, flag} to its reason.
var flagReasons = map[int64]BusyReason{0: Taken, 1: WriterWaits, 2: Oversized, 3: QueueExists, delayFlag: Held}

const delayFlag = 4

// DelayEnd returns by when a lock delay ends for which Redis has just reported the given TTL in
// milliseconds. Redis keeps a key through its last millisecond.
func DelayEnd(ttl int64) time.Time { return time.Now().Add(time.Duration(ttl+1) * time.Millisecond) }

// A FairPlace is the state of a fair lock's queue after AcquireOrEnqueue.
type FairPlace struct {
	// Far from the head, the position is a lower bound, unless Entered is set.
	holding.FairOrder
	Length  int64 // of the queue
	Mixed   bool  // the value of QueueEntry.Mixed for the next call
	Entered bool  // this call fixed the owner's place in the FIFO order
}

// DecodeAcquire decodes the part of an acquire's reply that all lock types share:
//
//	{1, ...}       acquired
//	{0, ms}        held by another owner for ms; -1 means without a TTL
//	{0, ms, 4}     kept by a lock delay for ms
//	{0, ms, flag}  not acquired for the reason in flagReasons; try again after ms
//	{-1, 0}        the hold or queue entry that the operation refers to is gone
//
// A reply of any other form is an error.
func DecodeAcquire(reply script.Reply) (AcquireReply, error) {
	v, err := reply.Ints(2)
	if err != nil {
		return AcquireReply{}, err
	}
	r := AcquireReply{Status: v[0]}
	if r.Acquired() {
		return r, nil
	}
	r.Reason, r.RetryAfter = Held, time.Duration(v[1])*time.Millisecond
	if v[1] < 0 || v[1] >= otherdata.Forever.Milliseconds() {
		r.Reason, r.RetryAfter = HeldWithoutTTL, backend.FallbackPollInterval
	}
	if len(reply.Values) == 3 {
		flag, _ := reply.Values[2].(int64)
		if r.Reason = flagReasons[flag]; flag == delayFlag {
			r.DelayEnd = DelayEnd(v[1])
		}
	}
	return r, nil
}
