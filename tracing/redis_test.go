package tracing

import (
	"context"
	"testing"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// A statusTracer starts the same span every time.
type statusTracer struct {
	noop.Tracer
	span *statusSpan
}

func (t statusTracer) Start(ctx context.Context, _ string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	return ctx, t.span
}

type statusSpan struct {
	noop.Span
	status codes.Code
}

func (*statusSpan) IsRecording() bool                     { return true }
func (s *statusSpan) SetStatus(code codes.Code, _ string) { s.status = code }

type errorReply string

func (e errorReply) Error() string { return string(e) }
func (errorReply) RedisError()     {}

// A pub/sub connection is not opened by a command, so its handshake has no parent span.
func TestARefusalInTheHandshakeOfASubscriptionFailsNoSpan(t *testing.T) {
	for name, want := range map[string]codes.Code{
		"hello": codes.Unset, "redis.pipeline client": codes.Unset,
		"client": codes.Error, "evalsha": codes.Error,
	} {
		inner := &statusSpan{}
		_, span := redisTracer{statusTracer{span: inner}}.Start(t.Context(), name)
		refusal := errorReply("ERR unknown subcommand")
		span.RecordError(refusal)
		span.SetStatus(codes.Error, refusal.Error())
		if inner.status != want {
			t.Errorf("%s: got the status %v, want %v", name, inner.status, want)
		}
	}
}
