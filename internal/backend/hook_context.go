package backend

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// HookContext returns the context that hooks of the Redis client see for a caller's ctx.
// It carries the caller's span, so that the hook's spans join the trace, and no other
// value. One command may carry the operations of several callers. If a hook derived keys
// from one caller's context values, the others would lock the wrong keys.
func HookContext(ctx context.Context) context.Context {
	span := trace.SpanFromContext(ctx)
	if _, untraced := span.(unsampledSpan); untraced {
		return unsampledContext // so that a batch prefers the span of another caller
	}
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
	shared   *atomic.Int64 // if not nil, counts the requests of all members of a group
}

// NewCallTrace returns the CallTrace for a call whose span is in ctx.
func NewCallTrace(ctx context.Context) CallTrace { return CallTrace{ctx: HookContext(ctx)} }

// NewMemberTrace is NewCallTrace for a member of a multi or quorum lock. The members of one
// call pass the same counter, and so share its limit.
func NewMemberTrace(ctx context.Context, requests *atomic.Int64) CallTrace {
	return CallTrace{ctx: HookContext(ctx), shared: requests}
}

// Next returns the hook context for the call's next request to b.
func (c *CallTrace) Next(b *Backend) context.Context {
	if c.requests == maxTracedRequests || c.shared != nil && c.shared.Add(1) > maxTracedRequests {
		return b.Sender.BackgroundContext
	}
	c.requests++
	return c.ctx
}

// Unsampled returns a copy of ctx whose requests stay out of the caller's trace.
func Unsampled(ctx context.Context) context.Context {
	return trace.ContextWithSpan(ctx, unsampledSpan{})
}

// FanOutContext returns the context for request i, counted from 0, of a call that sends one
// per member. Only the first few join the caller's trace. A nil ctx stays nil.
func FanOutContext(ctx context.Context, i int) context.Context {
	if i < maxTracedRequests || ctx == nil {
		return ctx
	}
	return Unsampled(ctx)
}

// unsampledContext is the context that hooks see for background commands. Its span
// is not sampled, so that renewals do not create traces.
var unsampledContext = Unsampled(context.Background())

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
