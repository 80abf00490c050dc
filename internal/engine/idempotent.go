package engine

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/watchdog"
)

// ExecIdempotent runs an operation that must take effect at most once, such as releasing
// permits or counting down a latch. It returns the two integers of the reply, or nil if
// the operation succeeded but could not notify waiters. opName names the operation in
// errors.
//
// The operation may be sent several times. The first execution stores a receipt under the
// key passed to op, and duplicates find the receipt and change nothing. Receipts expire
// after a minute, so nothing is sent later than resendWindow after the call began. If
// retryInBackground is true and the call fails without a definite reply, retries continue
// in the background.
//
// If the client is closed during the call, Close waits briefly for the background
// retries, and so does this call. An error that matches only ErrClosed means that nothing
// was sent. If it also matches ErrUnavailable, the outcome is unknown.
func ExecIdempotent(
	ctx context.Context, l *Lock, opName string, retryInBackground bool, op func(key, publish, receipt string) script.Op,
) ([]int64, error) {
	v, background, err := l.execIdempotent(ctx, retryInBackground, op)
	if background != nil && errors.Is(err, locking.ErrClosed) {
		if reply, ok := background.wait(); ok {
			v, err = l.parseResult(reply)
		}
	}
	if err != nil {
		return nil, &locking.LockError{Op: opName, Name: l.Name(), Err: err}
	}
	return v, nil
}

// execIdempotent is the part of ExecIdempotent that Close waits for as a call. It returns
// the background operation if it started one.
func (l *Lock) execIdempotent(
	ctx context.Context, retryInBackground bool, op func(key, publish, receipt string) script.Op,
) (v []int64, background *backgroundOp, err error) {
	// The call stays registered until the background operation has started. Otherwise
	// Close could finish in between and miss it.
	if err := l.beginCall(ctx); err != nil {
		return nil, nil, err
	}
	defer l.engine.Calls.Done()
	receipt, began := keys.Receipt(l.resource.Key, l.resource.NewOwner(0).ID), time.Now()
	expired := func() bool { return resendWindowExpired(began, time.Now()) }
	expiringOp := func(publish string) script.Op {
		op := op(l.resource.Key, publish, receipt)
		op.Expired = expired
		return op
	}
	reply, err := l.execOne(ctx, expiringOp)
	if err == nil {
		v, err = l.parseResult(reply)
	}
	if errors.Is(err, locking.ErrClosed) {
		err = backend.MarkUnavailable(err)
	}
	if err != nil && retryInBackground && script.ClassOf(err) != script.Refused && !expired() {
		publish := l.engine.PublishMode.Command()
		// The publish mode is still unknown if a cluster has never replied.
		background = l.sendInBackground(expiringOp(cmp.Or(publish, "BOTH")))
	}
	return v, background, err
}

// parseResult returns the two integers of a reply. If the operation succeeded but could
// not notify waiters, it logs a warning and returns nil, nil.
func (l *Lock) parseResult(reply script.Reply) ([]int64, error) {
	if l.resource.LogIfPublishFailed(reply) {
		return nil, nil
	}
	return reply.Ints(2)
}

// backgroundRetryLimit is how long a backgroundOp keeps retrying.
const backgroundRetryLimit = 30 * time.Second

// resendWindow is how long after the start of a call its operation may still be sent.
// Without this limit, a process that was paused for a minute would resend after the
// receipt has expired, and the operation would execute twice. Tests shorten it.
var resendWindow = 45 * time.Second

// resendWindowExpired reports whether it is too late to send the operation again. It
// checks both clocks, because the monotonic clock may stop while the machine is suspended
// and the wall clock may be set back.
func resendWindowExpired(began, now time.Time) bool {
	return now.Sub(began) >= resendWindow || now.Round(0).Sub(began) >= resendWindow
}

// A backgroundOp is an operation that the watchdog resends until Redis replies, in the
// same way as a rollback. It implements [watchdog.Lease].
type backgroundOp struct {
	engine     *Engine
	op         script.Op
	entry      watchdog.Entry
	finished   atomic.Bool
	finalReply chan script.Reply // capacity 1
}

func (l *Lock) sendInBackground(op script.Op) *backgroundOp {
	b := &backgroundOp{engine: l.engine, op: op, finalReply: make(chan script.Reply, 1)}
	b.engine.Background.Add()
	now := time.Now()
	b.engine.Watchdog.Put(&b.entry, b, watchdog.Schedule{
		RenewAt: now, Retry: time.Second, Deadline: now.Add(backgroundRetryLimit),
	})
	return b
}

// wait waits for the final reply for as long as Close waits for background work.
func (b *backgroundOp) wait() (reply script.Reply, ok bool) {
	limit := time.NewTimer(backend.ReplyTimeout)
	defer limit.Stop()
	select {
	case reply = <-b.finalReply:
		return reply, true
	case <-limit.C:
		return reply, false
	}
}

// Renewal returns the operation for the watchdog to send.
func (b *backgroundOp) Renewal() script.Op { return b.op }

// Renewed handles the reply to one send, and stops the retries if the reply is final.
func (b *backgroundOp) Renewed(reply script.Reply, _ time.Time) {
	if isFinal(reply) {
		b.engine.Watchdog.Remove(&b.entry)
		select {
		case b.finalReply <- reply:
		default:
		}
		b.Lapsed()
	}
}

// Lapsed marks the operation as finished, so that Close no longer waits for it. The
// watchdog calls it when backgroundRetryLimit has passed.
func (b *backgroundOp) Lapsed() {
	if b.finished.CompareAndSwap(false, true) {
		b.engine.Background.Remove()
	}
}
