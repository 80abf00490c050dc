package relay

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A countingContext is an application's context that counts the calls of its methods.
type countingContext struct {
	parent context.Context
	calls  atomic.Int64
}

func (c *countingContext) use() context.Context        { c.calls.Add(1); return c.parent }
func (c *countingContext) Deadline() (time.Time, bool) { return c.use().Deadline() }
func (c *countingContext) Done() <-chan struct{}       { return c.use().Done() }
func (c *countingContext) Err() error                  { return c.use().Err() }
func (c *countingContext) Value(key any) any           { return c.use().Value(key) }

// A foreignContext hides its values, so that package context does not recognize it as
// one of its own and watches it with a goroutine.
type foreignContext struct{ context.Context }

func (foreignContext) Value(any) any { return nil }

func TestCancelingAChildDoesNotCallTheWrappedContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, parent := range map[string]context.Context{
			"never done": context.Background(), "cancelable": t.Context(), "foreign": foreignContext{t.Context()},
		} {
			counting := &countingContext{parent: parent}
			wrapped := Wrap(counting)
			child, cancel := context.WithCancel(wrapped)
			expiring, cancelExpiring := context.WithTimeout(wrapped, time.Second)
			defer cancelExpiring()
			stop := context.AfterFunc(wrapped, func() {})
			synctest.Wait()

			counting.calls.Store(0)
			cancel()
			stop()
			<-child.Done()
			<-expiring.Done()
			synctest.Wait()
			if got := counting.calls.Load(); got != 0 {
				t.Errorf("%s: got %d calls, want none", name, got)
			}
		}
	})
}

// As without the wrapper, the child is done by the time that cancel returns.
func TestAWrappedContextPassesOnItsCancellationAndCause(t *testing.T) {
	t.Parallel()
	parent, cancel := context.WithCancelCause(t.Context())
	wrapped := Wrap(&countingContext{parent: parent})
	child, cancelChild := context.WithCancel(wrapped)
	defer cancelChild()
	cause := errors.New("shutting down")
	cancel(cause)
	for name, ctx := range map[string]context.Context{"wrapper": wrapped, "child": child} {
		if ctx.Err() != context.Canceled || context.Cause(ctx) != cause {
			t.Errorf("%s: got %v with the cause %v, want Canceled with %v", name, ctx.Err(), context.Cause(ctx), cause)
		}
	}
}

func TestAWrappedContextKeepsItsValuesAndDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		want := time.Now().Add(time.Second)
		parent, cancel := context.WithDeadline(t.Context(), want)
		defer cancel()
		child, cancelChild := context.WithCancel(Wrap(context.WithValue(foreignContext{parent}, key{}, "value")))
		defer cancelChild()
		if got, _ := child.Deadline(); !got.Equal(want) || child.Value(key{}) != "value" {
			t.Errorf("got the deadline %v and the value %v, want %v and \"value\"", got, child.Value(key{}), want)
		}
		<-child.Done()
		if child.Err() != context.DeadlineExceeded {
			t.Errorf("got %v, want DeadlineExceeded", child.Err())
		}
	})
}
