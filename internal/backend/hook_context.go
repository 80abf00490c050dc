package backend

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// HookContext returns the context that hooks of the Redis client see for a caller's ctx.
// It carries the caller's span, so that the hook's spans join the trace, and no other
// value. One command may carry the operations of several callers. If a hook derived keys
// from one caller's context values, the others would lock the wrong keys.
func HookContext(ctx context.Context) context.Context {
	span := trace.SpanFromContext(ctx)
	if !span.SpanContext().IsValid() {
		return context.Background()
	}
	return trace.ContextWithSpan(context.Background(), span)
}

// maxTracedRequests is how many requests of one call join the caller's trace. A waiter sends
// one every few seconds, and a standby waits for days.
const maxTracedRequests = 10

// A CallTrace supplies the hook contexts of a call that may wait. It is not safe for
// concurrent use.
type CallTrace struct {
	ctx      context.Context
	requests int
}

// NewCallTrace returns the CallTrace for a call whose span is in ctx.
func NewCallTrace(ctx context.Context) CallTrace { return CallTrace{ctx: HookContext(ctx)} }

// Next returns the hook context for the call's next request to b.
func (c *CallTrace) Next(b *Backend) context.Context {
	if c.requests == maxTracedRequests {
		return b.Sender.BackgroundContext
	}
	c.requests++
	return c.ctx
}

// unsampledContext returns the context that hooks see for background commands. Its span
// is not sampled, so that renewals do not create traces.
func unsampledContext() context.Context {
	return trace.ContextWithSpan(context.Background(), unsampledSpan{})
}

type unsampledSpan struct{ noop.Span }

// SpanContext allows for samplers that ignore the parent's decision. The low half of the
// trace ID is the largest possible, which a ratio below 1 never samples. The high half is
// new each time, so that a sampler which keeps everything does not build one endless trace.
func (unsampledSpan) SpanContext() trace.SpanContext {
	var id trace.TraceID
	binary.BigEndian.PutUint64(id[:8], rand.Uint64())
	binary.BigEndian.PutUint64(id[8:], math.MaxUint64)
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: id, SpanID: trace.SpanID{0: 1}})
}
