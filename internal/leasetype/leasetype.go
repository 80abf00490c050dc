// Package leasetype passes the type of a call's lease to package tracing. It uses the call's
// context, because the methods of that package are public, and so cannot gain parameters.
package leasetype

import (
	"context"
	"time"
)

type fixedKey struct{}

// With returns the context with which to start the span of a call. fixedLease is the call's
// WithLease, or 0. The result must not reach the caller, or a nested call would inherit it.
func With(ctx context.Context, fixedLease time.Duration) context.Context {
	if fixedLease == 0 {
		return ctx
	}
	return context.WithValue(ctx, fixedKey{}, true)
}

// Of returns "fixed" or "renewed" for a context from With.
func Of(ctx context.Context) string {
	if ctx.Value(fixedKey{}) != nil {
		return "fixed"
	}
	return "renewed"
}
