package waiting

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// startRecovering calls Lock on a new goroutine. When the call ends, the channel receives
// the value of its panic, or nil.
func (q *localQueue) startRecovering(ctx context.Context, opts ...holdfast.AcquireOption) <-chan any {
	recovered := make(chan any)
	go func() {
		defer func() { recovered <- recover() }()
		_, _ = q.link.Client.RLock("orders").Lock(ctx, opts...)
	}()
	return recovered
}

// wantPanic waits for a call of startRecovering, and fails the test unless it panicked.
func (q *localQueue) wantPanic(recovered <-chan any) {
	q.Helper()
	if <-recovered == nil {
		q.Error("Lock: got no panic, want one")
	}
}

// A panicOnDone is a context whose Done method panics.
type panicOnDone struct{ context.Context }

func (panicOnDone) Done() <-chan struct{} { panic("a context") }

// The tracer blocks or panics when the span of the previous hold ends. The next waiter
// has the lock by then.
func TestASlowOrPanickingTracerDoesNotDelayAHandoff(t *testing.T) {
	for name, misbehave := range map[string]func(){
		"slow":   func() { time.Sleep(40 * time.Second) },
		"panics": func() { panic("a tracer") },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InBubble(t, func(v *fixture.Bubble) {
				tracer := &hookTracerProvider{}
				ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
				defer cancel()
				q, h := newContendedQueue(v, ctx, holdfast.WithTracerProvider(tracer))
				tracer.onHoldEnd.set(misbehave)
				start := time.Now()
				go func() {
					defer func() { _ = recover() }()
					_ = h.Unlock(context.Background())
				}()
				next := q.next()
				if took := time.Since(start); took > roundTrip {
					v.Errorf("the next waiter: got the lock after %v, want it immediately", took)
				}
				q.unlock(next)
				time.Sleep(time.Minute)
			})
		})
	}
}

// The tracer panics on the goroutine of the waiter that receives the lock. No caller gets
// that hold, so the library must release it.
func TestAHoldIsReleasedIfTheTracerPanicsDuringItsHandoff(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		tracer := &hookTracerProvider{}
		q, first := newLocalQueue(v, holdfast.WithTracerProvider(tracer))
		q.join(context.Background())
		recovered := q.startRecovering(context.Background())
		time.Sleep(100 * time.Millisecond)
		q.unlock(first)
		h := q.next()
		tracer.onHandoff.set(func() { panic("a tracer") })
		q.unlock(h)
		q.wantPanic(recovered)
		time.Sleep(time.Second)
		q.wantFree()
	})
}

// The meter or the context of a caller in the middle of the queue panics. Its entry must
// block neither the callers behind it nor Close.
func TestAWaiterThatPanicsLeavesTheLocalQueue(t *testing.T) {
	background := context.Background()
	for name, test := range map[string]struct {
		meterPanics bool
		ctx         context.Context
		opts        []holdfast.AcquireOption
	}{
		"the meter":   {meterPanics: true, ctx: background},
		"the context": {ctx: panicOnDone{background}},
		"the context of a limited wait": {
			ctx: panicOnDone{background}, opts: []holdfast.AcquireOption{holdfast.WithWait(time.Minute)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InBubble(t, func(v *fixture.Bubble) {
				meter := &hookMeterProvider{}
				q, first := newLocalQueue(v, holdfast.WithMeterProvider(meter))
				q.join(background)
				if test.meterPanics {
					meter.onWaiting.set(func() { panic("a meter") })
				}
				q.wantPanic(q.startRecovering(test.ctx, test.opts...))
				q.join(background)
				q.unlock(first)
				q.unlock(q.next())
				q.unlock(q.next())
				if err := q.link.Client.Close(); err != nil {
					v.Error(err)
				}
			})
		})
	}
}

// A call joins the queue late, because its context carries an owner that has unlocked.
// Before its meter panics, the caller ahead of it leaves and another one joins. Leaving
// twice would corrupt the queue for that caller. It must still acquire, and Close must
// succeed.
func TestAWaiterThatJoinsLateAndPanicsLeavesTheLocalQueueOnce(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		meter := &hookMeterProvider{}
		q, first := newLocalQueue(v, holdfast.WithMeterProvider(meter))
		unlockedCtx := context.WithoutCancel(first.Context(context.Background()))
		q.unlock(first)
		other := v.NewLink()
		h := v.MustLock(other)
		ctx, cancel := context.WithCancel(context.Background())
		left := make(chan error)
		go func() {
			_, err := q.link.Client.RLock("orders").Lock(ctx)
			left <- err
		}()
		time.Sleep(100 * time.Millisecond)
		crash := func() {
			cancel()
			<-left
			q.join(context.Background())
			panic("a meter")
		}
		meter.onWaiting.set(crash)
		q.wantPanic(q.startRecovering(unlockedCtx))
		q.unlock(h)
		q.unlock(q.next())
		if err := q.link.Client.Close(); err != nil {
			v.Error(err)
		}
	})
}

// The tracer calls Unlock again when the hold's span ends, from inside the first Unlock.
// Both calls return, and the first reports no error.
func TestATracerCanUnlockAnEndingHoldWithoutDeadlock(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		tracer := &hookTracerProvider{}
		c := v.NewLink(holdfast.WithTracerProvider(tracer)).Client
		for _, l := range []holdfast.Lock{c.RLock("orders"), c.FairLock("orders"), c.MultiLock(c.RLock("a"), c.RLock("b"))} {
			h, err := l.Lock(context.Background())
			if err != nil {
				v.Fatal(err)
			}
			again := func() { _ = h.Unlock(context.Background()) }
			tracer.onHoldEnd.set(again)
			if err := h.Unlock(context.Background()); err != nil || tracer.onHoldEnd.isPending() {
				v.Errorf("%s: got error %v, hook pending %v, want neither", l.Name(), err, tracer.onHoldEnd.isPending())
			}
		}
	})
}

// A breakableContext panics in Value, Err and Deadline once broken is set.
type breakableContext struct {
	context.Context
	broken atomic.Bool
}

func (c *breakableContext) Value(key any) any {
	if c.broken.Load() {
		panic("a context")
	}
	return c.Context.Value(key)
}

func (c *breakableContext) Err() error {
	if c.broken.Load() {
		panic("a context")
	}
	return c.Context.Err()
}

func (c *breakableContext) Deadline() (time.Time, bool) {
	if c.broken.Load() {
		panic("a context")
	}
	return c.Context.Deadline()
}

// The tracer or the context of an Unlock panics, and the caller recovers, as an HTTP
// server does. The hold must end, or the watchdog would renew it forever.
func TestAnUnlockThatPanicsStillReleasesTheLock(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		tracer := &hookTracerProvider{}
		c := v.NewLink(holdfast.WithTracerProvider(tracer)).Client
		for _, l := range []holdfast.Lock{c.RLock("orders"), c.FairLock("orders"), c.MultiLock(c.RLock("orders"), c.RLock("b"))} {
			for _, by := range []string{"tracer", "context"} {
				ctx := &breakableContext{Context: context.Background()}
				h, err := l.Lock(ctx)
				if err != nil {
					v.Fatal(err)
				}
				if ctx.broken.Store(by == "context"); by == "tracer" {
					tracer.onRelease.set(func() { panic("a tracer") })
				}
				func() {
					defer func() {
						if recover() == nil {
							v.Errorf("%s: got no panic from the %s, want one", l.Name(), by)
						}
					}()
					_ = h.Unlock(ctx)
				}()
				time.Sleep(time.Second)
				if v.Server.Exists("orders") || h.Err() == nil {
					v.Errorf("%s, the %s panicked: got key exists %v and Err %v, want no key and an ended hold", l.Name(), by, v.Server.Exists("orders"), h.Err())
				}
			}
		}
	})
}

// A handoff checks the next waiter's context on the goroutine that unlocks. If that
// context panics, only the waiter's own call may panic, and the lock must not leak.
func TestAPanicInAWaitersContextDoesNotReachUnlock(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		q, first := newLocalQueue(v)
		q.join(context.Background())
		ctx := &breakableContext{Context: context.Background()}
		recovered := q.startRecovering(ctx)
		time.Sleep(100 * time.Millisecond)
		q.unlock(first)
		h := q.next()
		ctx.broken.Store(true)
		q.unlock(h)
		q.wantPanic(recovered)
		time.Sleep(time.Second)
		q.wantFree()
	})
}
