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

// Await asks a question until its answer, two numbers, will do: at once, at each message on the lock's channel, and every few seconds. So
// a message that is lost, or comes before the subscription, costs a few seconds and no more.
func AwaitCondition(ctx context.Context, l *Lock, op func(key string) script.Op, does func(v []int64) bool) (err error) {
	if err := l.enter(ctx); err != nil {
		return err
	}
	defer l.engine.Calls.Done()
	span := l.engine.Tracer.LatchWait(ctx, l.Kind(), l.Name())
	defer func() { span.End(err) }()
	w := awaiting{l: l, q: backend.RetryState{Backend: l.engine.Backend, Lock: l.Name()}}
	if l.polling != nil {
		if w.pauses = l.polling(); w.pauses == nil {
			return errors.New("holdfast: the function passed to WithPolling returned a nil BackOff")
		}
		w.pauses.Reset()
	}
	defer func() {
		if w.sub != nil {
			w.sub.Close()
		}
	}()
	for {
		w.q.LastTry = time.Now()
		v, err := l.engine.Exec(ctx, backend.HookContext(span.Context(ctx)), l.engine.Closed, op(l.resource.Key)).Replies[0].Ints(2)
		goesOn := false
		switch {
		case err == nil && does(v):
			return nil
		case err == nil:
			w.q.RecordBusy()
			span.Waiting()
			if goesOn, err = w.sleep(ctx); err != nil {
				return err
			}
		case backend.ClassOf(err) == script.Refused:
			return err
		default:
			goesOn = w.q.WaitToRetry(ctx, err)
		}
		if !goesOn {
			return w.over(ctx)
		}
	}
}

type awaiting struct {
	l      *Lock
	q      backend.RetryState
	sub    *pubsub.Subscription // nil until there was something to wait for
	pauses backoff.BackOff      // of WithPolling
}

// sleep waits until it is time to ask again; false if that is never.
func (w *awaiting) sleep(ctx context.Context) (goesOn bool, err error) {
	e := w.l.engine
	if w.pauses != nil {
		return e.Sleep(ctx, w.pauses.NextBackOff(), e.Closed), nil
	}
	if w.sub == nil {
		w.sub = e.PubSub.Subscribe(w.l.driver.Channel(w.l.resource.Key, ""))
	}
	timer := time.NewTimer(backend.FallbackPollInterval - rand.N(backend.FallbackPollInterval/10))
	defer timer.Stop()
	select {
	case <-w.sub.Wake(): // its confirmation is one, too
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

// over tells why the waiting ended.
func (w *awaiting) over(ctx context.Context) error {
	told, refusal := w.q.LastOutcome()
	switch {
	case w.l.engine.Running.Err() != nil:
		return locking.ErrClosed
	case told && ctx.Err() != nil:
		return backend.ContextError(ctx)
	case told:
		return locking.ErrNotAcquired // the policy said Stop
	case refusal == nil:
		refusal = backend.ErrNoReply
	}
	return backend.WithContextError(ctx, backend.PublicError(refusal))
}
