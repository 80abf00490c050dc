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
// Java. Use it for work that writes data, such as a payment or a database transaction.
//
// The function's context keeps the values of the caller's. It is canceled if the lock is
// lost or its client is closed, and likewise for every hold that the caller's context
// carries. It has no deadline, so give the work its own timeout if it can hang.
//
// Every lock and semaphore supports this option, but only in Do.
func WithDetachedWork() AcquireOption {
	return func(a *locking.Acquire) { a.Detached = true }
}

// WithLockDelay sets how long a lock stays taken after the function of Do was interrupted. A
// database may still apply a write whose caller has stopped waiting, and the next holder must
// not read before that. Prefer [WithDetachedWork], which keeps the caller from interrupting
// the write. If the work must stop when its caller gives up, choose a delay that is longer
// than its slowest write.
//
// The function counts as interrupted if it returns a context's error, or if it fails or panics
// after its own context is done. Do then still returns immediately. The delay ends on time
// even if the process exits, and waiters are notified. Meanwhile the lock has a holder without
// a value, and a single attempt finds it busy. The delay may outlast a fixed lease, but a lock
// that was already lost has none.
//
// The default is 500 ms. A call that waited for longer than it worked has a shorter delay,
// because its lock may be overloaded. That is 100 ms, or twice the client's longest recent
// work under that lock if that is less, but at least 20 ms.
//
// The delay must be between 1 ms and ten years, or 0 to release the lock immediately. Only
// exclusive locks have a delay, and only in Do. For other calls, a positive one is an error.
func WithLockDelay(delay time.Duration) AcquireOption {
	return func(a *locking.Acquire) { a.LockDelay, a.DelayGiven = delay, true }
}
