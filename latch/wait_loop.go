package latch

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// wait reads the latch until it is open. It reads immediately, after every notification
// on the latch's channel, and at least every backend.FallbackPollInterval, so a lost
// notification delays it by a few seconds at most. With WithPolling it follows the
// polling policy instead.
func (w *waiter) wait(ctx context.Context) (err error) {
	e := w.driver.engine
	if err := e.BeginCall(ctx); err != nil {
		return err
	}
	defer e.Calls.Done()
	span := e.Tracer.LatchWait(ctx, w.driver.Kind(), w.name)
	defer func() { span.End(err) }()
	w.retry = backend.RetryState{Backend: e.Backend, Lock: w.name}
	if w.polling != nil {
		if w.policy = w.polling(); w.policy == nil {
			return backend.ErrNilPollingPolicy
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
		result := e.Exec(ctx, backend.HookContext(span.Context(ctx)), e.Closed, w.driver.inspectOp(w.key, w.keep))
		v, err := result.Replies[0].Ints(3)
		keepWaiting := false
		switch {
		case err == nil:
			done, next, err := w.evaluate(v, w.retry.LastAttempt)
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

// sleep blocks until the next read is due, which is at next at the latest unless that is
// zero. It returns false if the wait has ended.
func (w *waiter) sleep(ctx context.Context, next time.Time) (keepWaiting bool, err error) {
	e := w.driver.engine
	limit := func(pause time.Duration) time.Duration {
		if next.IsZero() {
			return pause
		}
		return min(pause, max(time.Until(next), 0))
	}
	if w.policy != nil {
		// The reads that extend the TTL do not use up the policy's retries.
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
		w.sub = e.PubSub.Subscribe(w.driver.Channel(w.key, ""))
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

// waitError returns the error for a wait that ended while the latch was closed.
func (w *waiter) waitError(ctx context.Context) error {
	replied, lastErr := w.retry.LastOutcome()
	switch {
	case w.driver.engine.Running.Err() != nil:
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
