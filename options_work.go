package holdfast

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/locking"
)

var (
	errOptionNeedsDo       = errors.New("holdfast: only Do supports WithDetachedWork and WithLockDelay")
	errDelayNeedsExclusion = errors.New("holdfast: WithLockDelay requires an exclusive lock")
)

// newWork validates the arguments of a call to Do on l.
func newWork(l locking.Named, fn func(context.Context) error, opts []AcquireOption) (engine.Work, error) {
	if fn == nil {
		return engine.Work{}, engine.NilFuncError(l.Name())
	}
	options, err := applyCallOptions("acquire", l, opts)
	return engine.Work{Func: fn, Options: options, Called: time.Now()}, err
}

// WithDetachedWork makes the context of a call to Do limit only the wait. Once the function
// has started, neither a cancellation nor a deadline of that context interrupts it, as in
// Java. Use it for long work that must finish after its caller has left.
//
// The function's context keeps the values of the caller's. It is canceled if the lock is
// lost or its client is closed, and likewise for every hold that the caller's context
// carries. It has no deadline, so give the work its own timeout if it can hang.
//
// Every lock and semaphore supports this option, but only in Do.
func WithDetachedWork() AcquireOption {
	return func(a *locking.Acquire) { a.Detached = true }
}

// WithLockDelay sets how long a lock stays taken after the function of Do was interrupted, and
// lets the caller's context interrupt it at any time. A database may still apply a write whose
// caller has stopped waiting, and the next holder must not read before that. Choose a delay that
// is longer than the slowest write.
//
// Without this option, the caller's context cannot interrupt the function's first second, or
// half of a fixed lease if that is less. The delay is then 3 seconds after an interruption
// that follows that second. After an earlier one, such as the function's own timeout, it is
// 500 ms, or 100 ms if the call waited for longer than it worked.
//
// The function counts as interrupted if its context is done when it returns, if it returns a
// context's error, or if it fails or panics after the caller's context is done. Do then still
// returns immediately. The delay ends on time even if the process exits. It may outlast a fixed
// lease, but a lock that was already lost has none.
//
// Meanwhile the lock has the owner "holdfast-lock-delay:1000000000000000", without a value. A
// call that only the delay keeps out waits for its end, even if it is a single attempt or a
// reentry. If that would take more than a quarter of the time that its context has after its
// wait, it returns [ErrUnavailable] when the wait ends.
//
// The delay must be between 1 ms and ten years, or 0 to release the lock immediately. Only
// exclusive locks have a delay, and only in Do. For other calls, a positive one is an error.
func WithLockDelay(delay time.Duration) AcquireOption {
	return func(a *locking.Acquire) { a.LockDelay, a.DelayGiven = delay, true }
}
