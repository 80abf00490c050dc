package connection

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// Activity records when Redis last replied, which distinguishes a distant server from a
// hung one. The zero value is ready for concurrent use.
type Activity struct{ last atomic.Pointer[time.Time] }

// Watch records the replies to an unused client, including those of its handshakes.
// go-redis does not expose the replies of sentinels.
func (a *Activity) Watch(rdb redis.UniversalClient) {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { a.Watch(node) })
	} else {
		rdb.AddHook(activityHook{a})
	}
}

// Replied reports whether there has been any reply.
func (a *Activity) Replied() bool { return a.last.Load() != nil }

// WithTimeout returns a context that expires once timeout has passed and there has been
// no reply for the duration of silence. Replies to a Probe with this context count too.
func (a *Activity) WithTimeout(ctx context.Context, timeout, silence time.Duration) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(ctx)
	go func() { // ends with inner
		for left := max(timeout, silence); left > 0; left = a.untilSilent(silence) {
			select {
			case <-time.After(left):
			case <-inner.Done():
				return
			}
		}
		cancel(errNoReply)
	}()
	return activityContext{context.WithValue(ctx, activityKey{}, a), inner}, func() { cancel(nil) }
}

func (a *Activity) untilSilent(silence time.Duration) time.Duration {
	if last := a.last.Load(); last != nil {
		return silence - time.Since(*last)
	}
	return 0
}

// record notes the time if err is the result of a reply, and returns err.
func (a *Activity) record(err error) error {
	var refusal redis.Error
	if err == nil || errors.As(err, &refusal) {
		now := time.Now()
		a.last.Store(&now)
	}
	return err
}

type activityKey struct{}

// An activityContext ends with inner, but reports silence as a timeout. It does not embed
// inner, because derived contexts would then bypass Err and report a cancellation.
type activityContext struct {
	context.Context
	inner context.Context
}

func (c activityContext) Done() <-chan struct{} { return c.inner.Done() }

func (c activityContext) Err() error {
	err := c.inner.Err()
	if errors.Is(context.Cause(c.inner), errNoReply) {
		return context.DeadlineExceeded
	}
	return err
}

type activityHook struct{ *Activity }

func (activityHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h activityHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return h.record(next(ctx, cmd)) }
}

func (h activityHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return h.record(next(ctx, cmds)) }
}
