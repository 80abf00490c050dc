package locktest

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tracing"
)

// handsOff makes clients contend for a lock. It must pass between them by direct handoff,
// unless the backend forbids the queue. Package handoff tests the protocol.
func (f *fixture) handsOff(open opener) {
	const clients, minTurns = 10, 100
	f.needsPubSub()
	if !f.backend.Sharded && !f.onOneServer() {
		redistest.NeedRedis(f.T, 7, 0, "an older cluster cannot count subscribers")
	}
	c, counter := f.contest(), new(handoffCounter)
	counter.SpanProcessor = sdktrace.NewSimpleSpanProcessor(tracetest.NewNoopExporter())
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(counter))
	callers := make([]acquireFunc, clients)
	for i := range callers {
		callers[i] = open(f.clients(holdfast.WithTracerProvider(provider), holdfast.WithWatchdogTimeout(time.Minute))[0], c.name)
	}
	// A proxy may or may not pass on the number of subscribers, which a grant depends on.
	required, ctx := !f.backend.NoQueue && !f.backend.Sharded, f.ctx()
	var turns atomic.Int64
	f.concurrently(clients, func(i int) error {
		for turns.Add(1) <= minTurns || required && counter.handoffs.Load() == 0 {
			h, err := callers[i](ctx)
			if err != nil {
				return err
			}
			h = f.ledger.record(c.name, h)
			time.Sleep(time.Millisecond)
			// In real time, a stall can outlast the short lease of a grant.
			if err := h.Unlock(ctx); err != nil && (simnet.Virtual() || !errors.Is(err, holdfast.ErrLost)) {
				return err
			}
		}
		return nil
	})
	if got := counter.handoffs.Load(); f.backend.NoQueue && got > 0 {
		f.Errorf("got %d direct handoffs, want none", got)
	}
	c.awaitCleanup()
}

// A handoffCounter counts the acquires that ended by direct handoff.
type handoffCounter struct {
	sdktrace.SpanProcessor
	handoffs atomic.Int64
}

func (c *handoffCounter) OnEnd(span sdktrace.ReadOnlySpan) {
	if slices.ContainsFunc(span.Events(), func(e sdktrace.Event) bool { return e.Name == tracing.EventDirectHandoff }) {
		c.handoffs.Add(1)
	}
}
