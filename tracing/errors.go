package tracing

import (
	"context"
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
	switch code := replyCode(err); {
	case errors.Is(err, locking.ErrLost):
		return errorLost
	case errors.Is(err, locking.ErrDeadlock):
		return errorDeadlock
	case code != "":
		return code
	case errors.Is(err, locking.ErrUnavailable):
		return errorUnavailable
	}
	return errorOther
}

// replyCode returns the code of the error reply that err wraps, such as NOPERM, or "".
func replyCode(err error) string {
	var reply interface {
		error
		RedisError() // marks an error reply from Redis in go-redis
	}
	if !errors.As(err, &reply) {
		return ""
	}
	code, _, _ := strings.Cut(reply.Error(), " ")
	if strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return ""
	}
	return code
}

// memberName returns the first member of a multi or quorum lock that err names, or "". It
// ignores the cause of the call's context, which may be the error of another lock.
func memberName(ctx context.Context, err error) string {
	var member interface {
		error
		MemberName() string
	}
	if !errors.As(err, &member) || errors.Is(context.Cause(ctx), member) {
		return ""
	}
	return member.MemberName()
}
