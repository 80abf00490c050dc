package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/group"
)

// WithoutHolds returns a context for asynchronous work that starts under a lock. It has the
// values of ctx, including its trace, but none of its holds. A goroutine that locks with it
// waits for its turn like any other caller, whereas one that uses ctx, or
// [context.WithoutCancel] of it, would enter concurrently with the holder.
//
// Like the result of context.WithoutCancel, it has no deadline and is never canceled, so the
// work may outlive Do and the request. Limit its calls with [WithWait] or a new deadline. It
// is also the context with which to acquire a lock again after a loss.
//
// The work is not protected by the locks that ctx holds, and has no fencing token. The holder
// must not wait for work that needs one of its locks, and [WithDeadlockDetection] cannot
// detect that mistake.
func WithoutHolds(ctx context.Context) context.Context {
	if ctx == nil {
		return context.Background()
	}
	return group.WithoutHolds(context.WithoutCancel(ctx))
}
