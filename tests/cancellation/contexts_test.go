package cancellation

import (
	"context"
	"time"
)

// A contextFunc creates the context of one call, so that its time starts with that call.
type contextFunc func() (context.Context, context.CancelFunc)

func noDeadline() (context.Context, context.CancelFunc) {
	return context.WithCancel(context.Background())
}

func deadlineAfter(d time.Duration) contextFunc {
	return func() (context.Context, context.CancelFunc) {
		return context.WithTimeout(context.Background(), d)
	}
}

func canceledAfter(d time.Duration) contextFunc {
	return func() (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(d, cancel)
		return ctx, cancel
	}
}
