package locktest

import (
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tracing"
)

// wantLockWaiterWoken starts a waiter for a held lock, and checks that release wakes it.
func (f *fixture) wantLockWaiterWoken(name string, release func()) {
	f.Helper()
	f.needsPubSub()
	probe, clients := f.newWakeUpProbe()
	next := f.lockAsync(f.ctx(), f.lockOf(clients, name))
	f.inspect(name).awaitSubscriber()
	probe.wantWoken(release, func() {
		f.await(3*time.Second, "the waiter acquires", next.done)
		f.wantErr("Lock", next.err, nil)
	})
}

// startWaiting calls wait in a goroutine, and checks that it blocks for a second.
func (f *fixture) startWaiting(wait func() error) <-chan error {
	f.Helper()
	done := make(chan error, 1)
	go func() { done <- wait() }()
	select {
	case err := <-done:
		f.Fatalf("got %v, want the call to wait", err)
	case <-time.After(time.Second):
	}
	return done
}

// wantPromptReturn checks that a call from startWaiting succeeds, in virtual time within
// 100 ms.
func (f *fixture) wantPromptReturn(done <-chan error) {
	f.Helper()
	f.wantErr("the waiter", redistest.Await(f, 100*time.Millisecond, "the waiter returns", done), nil)
}

// A wakeUpProbe observes the spans and commands of one waiter, to find out why it stopped
// waiting. In real time a duration cannot show that: the waiter's fallback poll comes
// long before the hang timeout.
type wakeUpProbe struct {
	*fixture
	spans *tracetest.SpanRecorder

	sent, returned atomic.Int64 // numbers of commands and pipelines
	// handled is the number of wake-ups before the last command that succeeded.
	handled atomic.Int64
}

// newWakeUpProbe returns a probe, and the new clients that the waiter must use.
func (f *fixture) newWakeUpProbe() (*wakeUpProbe, []*holdfast.Client) {
	p := &wakeUpProbe{fixture: f, spans: tracetest.NewSpanRecorder()}
	provider := trace.NewTracerProvider(trace.WithSpanProcessor(p.spans))
	return p, f.clientsWithHook(redistest.Around(p.observe), holdfast.WithTracerProvider(provider))
}

// wantWoken calls release once the waiter is asleep, and then awaitWaiter. It checks that
// a notification woke the waiter in between.
func (p *wakeUpProbe) wantWoken(release, awaitWaiter func()) {
	p.Helper()
	// The confirmation of a subscription is a wake-up too. The attempt that follows it must
	// have failed before the release, or the waiter would need no notification.
	time.Sleep(100 * time.Millisecond)
	var wakeUps, returned int64
	redistest.Eventually(p, time.Second, "the waiter is asleep", func() bool {
		returned, wakeUps = p.returned.Load(), p.wakeUps()
		return wakeUps > 0 && p.handled.Load() == wakeUps && p.sent.Load() == returned
	})
	release()
	raced := p.sent.Load() > returned
	awaitWaiter()
	switch {
	case p.wakeUps() > wakeUps:
	case raced && !simnet.Virtual():
		// On a stalled machine, a periodic check can coincide with the release.
		p.Log("the waiter found the lock free before the notification arrived")
	default:
		p.Error("got no wake-up after the release, want a notification to wake the waiter")
	}
}

// wakeUps counts the wake-up events of the waiter's spans.
func (p *wakeUpProbe) wakeUps() (n int64) {
	for _, span := range p.spans.Started() {
		for _, event := range span.Events() {
			if event.Name == tracing.EventWakeUp {
				n++
			}
		}
	}
	return n
}

func (p *wakeUpProbe) observe(send func() error, _ ...redis.Cmder) error {
	wakeUps := p.wakeUps()
	p.sent.Add(1)
	defer p.returned.Add(1)
	err := send()
	for err == nil {
		// Replies to concurrent commands can arrive in any order.
		if old := p.handled.Load(); old >= wakeUps || p.handled.CompareAndSwap(old, wakeUps) {
			break
		}
	}
	return err
}
