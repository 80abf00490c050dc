package tracing

import (
	"errors"
	"strings"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/locking"
)

// recordError marks span as failed and records err and its type.
func recordError(span trace.Span, err error) {
	span.SetAttributes(AttrErrorType.String(errorType(err)))
	if err == nil {
		span.SetStatus(codes.Error, "")
		return
	}
	span.RecordError(err)
	span.SetStatus(codes.Error, err.Error())
}

// errorType returns the error.type value for err. Each value creates a metric series, so
// the set of values must stay small.
func errorType(err error) string {
	var reply interface {
		error
		RedisError() // marks an error reply from Redis in go-redis
	}
	switch {
	case errors.Is(err, locking.ErrLost):
		return errorLost
	case errors.Is(err, locking.ErrDeadlock):
		return errorDeadlock
	case errors.As(err, &reply):
		code, _, _ := strings.Cut(reply.Error(), " ")
		if code != "" && strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == "" {
			return code
		}
	}
	if errors.Is(err, locking.ErrUnavailable) {
		return errorUnavailable
	}
	return errorOther
}
