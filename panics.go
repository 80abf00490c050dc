package holdfast

import (
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/backend"
)

// This file guards the functions in a client's options against panics. The library calls
// some of them on its own goroutines, where the application could not recover.

// safeMetricName wraps the function passed to WithMetricNames. If that function panics,
// the wrapper returns an empty name and logs the first panic.
func (o *options) safeMetricName() func(string) string {
	if o.metricName == nil {
		return nil
	}
	var logOnce sync.Once
	return func(name string) (label string) {
		defer func() {
			if reason := recover(); reason != nil {
				logOnce.Do(func() {
					o.warn("the function passed to WithMetricNames panicked", "lock", name, "error", fmt.Sprint(reason))
				})
			}
		}()
		return o.metricName(name)
	}
}

// telemetryPanicHandler returns a function that logs the first panic of a tracer or meter.
func (o *options) telemetryPanicHandler() func(reason string) {
	var logOnce sync.Once
	return func(reason string) {
		logOnce.Do(func() { o.warn("a tracer or meter panicked", "error", reason) })
	}
}

// safeRetry wraps the policy passed to WithRetry. If the policy panics, the wrapper uses
// the default one and logs the first panic. Stopping instead could abandon a release.
func (o *options) safeRetry() func() backoff.BackOff {
	var logOnce sync.Once
	onPanic := func(reason string) {
		logOnce.Do(func() { o.warn("the policy passed to WithRetry panicked", "error", reason) })
	}
	return func() backoff.BackOff { return &safeBackOff{policy: o.retry, onPanic: onPanic} }
}

// A safeBackOff is the backoff of one operation; see safeRetry.
type safeBackOff struct {
	policy           func() backoff.BackOff
	onPanic          func(reason string)
	custom, fallback backend.LazyBackOff
}

func (b *safeBackOff) Reset() { b.custom, b.fallback = backend.LazyBackOff{}, backend.LazyBackOff{} }

func (b *safeBackOff) NextBackOff() (delay time.Duration) {
	defer func() {
		if reason := recover(); reason != nil {
			b.onPanic(fmt.Sprint(reason))
			delay = b.fallback.Next(defaultRetry)
		}
	}()
	return b.custom.Next(b.policy)
}
