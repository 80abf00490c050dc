package group

import (
	"context"
	"time"
)

// Supervise calls wait, and runs supervisor on another goroutine until wait returns. The
// supervisor must return soon after its context is done. If it returns true, the context of
// wait is canceled. Supervise returns that result after both functions have returned.
func Supervise(ctx context.Context, wait func(context.Context), supervisor func(context.Context) bool) (interrupted bool) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan bool, 1)
	go func() {
		interrupts := supervisor(ctx)
		if interrupts {
			cancel()
		}
		result <- interrupts
	}()
	defer func() { // even if the caller's tracer panics
		cancel()
		interrupted = <-result
	}()
	wait(ctx)
	return false
}

// Sleep pauses for d, and returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
