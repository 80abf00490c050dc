package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/pubsub"
)

// A Condition is what one call to AwaitCondition waits for.
type Condition interface {
	// Op returns the next query.
	Op(key string) script.Op
	// Evaluate receives the three integers of the reply to a query that was sent at sent or
	// later. If done is true, the wait ends with err. Otherwise the next query is sent no
	// later than next, unless that is zero.
	Evaluate(v []int64, sent time.Time) (done bool, next time.Time, err error)
}

// AwaitCondition queries Redis until c is done. Latches use it to wait for zero. It
// queries immediately, after every notification on the lock's channel, and at least every
// backend.FallbackPollInterval, so a lost notification delays it by a few seconds at
// most. With WithPolling it follows the polling policy instead.
func AwaitCondition(ctx context.Context, l *Lock, c Condition) (err error) {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.engine.Calls.Done()
	span := l.engine.Tracer.LatchWait(ctx, l.Kind(), l.Name())
	defer func() { span.End(err) }()
	w := conditionWaiter{lock: l, retry: backend.RetryState{Backend: l.engine.Backend, Lock: l.Name()}}
	if l.polling != nil {
		if w.policy = l.polling(); w.policy == nil {
			return errors.New("holdfast: the function passed to WithPolling returned a nil BackOff")
		}
		w.policy.Reset()
	}
	defer func() {
		if w.sub != nil {
			w.sub.Close()
		}
	}()
	for {
		w.retry.LastAttempt = time.Now()
		v, err := l.engine.Exec(ctx, backend.HookContext(span.Context(ctx)), l.engine.Closed,
			c.Op(l.resource.Key)).Replies[0].Ints(3)
		keepWaiting := false
		switch {
		case err == nil:
			done, next, err := c.Evaluate(v, w.retry.LastAttempt)
			if done {
				return err
			}
			w.retry.RecordBusy()
			span.Waiting()
			if keepWaiting, err = w.sleep(ctx, next); err != nil {
				return err
			}
		case script.ClassOf(err) == script.Refused:
			return err
		default:
			keepWaiting = w.retry.WaitToRetry(ctx, err)
		}
		if !keepWaiting {
			return w.waitError(ctx)
		}
	}
}

// A conditionWaiter holds the state of one call to AwaitCondition.
type conditionWaiter struct {
	lock   *Lock
	retry  backend.RetryState
	sub    *pubsub.Subscription // nil until the first sleep
	policy backoff.BackOff      // from WithPolling, or nil
	pollAt time.Time            // when the policy's current interval ends, if a query interrupted it
}

// sleep blocks until the next query is due, which is at next at the latest unless that is
// zero. It returns false if the wait has ended.
func (w *conditionWaiter) sleep(ctx context.Context, next time.Time) (keepWaiting bool, err error) {
	e := w.lock.engine
	limit := func(pause time.Duration) time.Duration {
		if next.IsZero() {
			return pause
		}
		return min(pause, max(time.Until(next), 0))
	}
	if w.policy != nil {
		// The condition's own queries do not use up the policy's retries.
		pause := max(time.Until(w.pollAt), 0)
		if w.pollAt.IsZero() {
			pause = w.policy.NextBackOff()
		}
		limited := limit(pause)
		w.pollAt = time.Time{}
		if limited < pause {
			w.pollAt = time.Now().Add(pause)
		}
		return e.Sleep(ctx, limited, e.Closed), nil
	}
	if w.sub == nil {
		w.sub = e.PubSub.Subscribe(w.lock.driver.Channel(w.lock.resource.Key, ""))
	}
	timer := time.NewTimer(limit(backend.FallbackPollInterval - rand.N(backend.FallbackPollInterval/10)))
	defer timer.Stop()
	select {
	case <-w.sub.Wake(): // the subscription's confirmation also wakes it
		if err := w.sub.Err(); err != nil {
			return false, fmt.Errorf("subscribe to the pub/sub channel: %w", err)
		}
	case <-timer.C:
	case <-ctx.Done():
		return false, nil
	case <-e.Closed:
		return false, nil
	}
	return true, nil
}

// waitError returns the error for a wait that ended with the condition unsatisfied.
func (w *conditionWaiter) waitError(ctx context.Context) error {
	replied, lastErr := w.retry.LastOutcome()
	switch {
	case w.lock.engine.Running.Err() != nil:
		return locking.ErrClosed
	case replied && ctx.Err() != nil:
		return backend.ContextError(ctx)
	case replied:
		return locking.ErrNotAcquired // the policy returned backoff.Stop
	case lastErr == nil:
		lastErr = backend.ErrNoReply
	}
	return backend.WithContextError(ctx, backend.PublicError(lastErr))
}
