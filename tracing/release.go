package tracing

import (
	"context"

	"go.opentelemetry.io/otel/trace"
)

// A Release records the span of one Unlock. The zero value does nothing.
type Release struct {
	span trace.Span
}

// Release starts a lock.release span as a child of the span in ctx. The caller must call
// [Release.End].
func (t *Tracer) Release(ctx context.Context, kind, name, owner string) Release {
	if t == nil || t.spans == nil {
		return Release{}
	}
	return Release{t.start(ctx, SpanRelease, kind, name, owner, trace.SpanContext{})}
}

// Permits records the number of permits released.
func (r Release) Permits(n int) {
	if r.span != nil && r.span.IsRecording() {
		r.span.SetAttributes(AttrPermits.Int(n))
	}
}

// Context returns ctx with the lock.release span, so that the spans of Redis commands
// become its children. It returns ctx unchanged if spans are disabled.
func (r Release) Context(ctx context.Context) context.Context {
	if r.span == nil {
		return ctx
	}
	return trace.ContextWithSpan(ctx, r.span)
}

// End ends the span and records err if it is not nil.
func (r Release) End(err error) {
	if r.span == nil {
		return
	}
	if err != nil {
		recordError(r.span, err)
	}
	r.span.End()
}
