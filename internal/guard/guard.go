// Package guard recovers from panics of the functions in a client's options. The library may
// call them on its own goroutines, where the application could not recover.
package guard

import (
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/backend"
)

// A WarnFunc logs a warning with the attributes in args, as [log/slog.Logger.Warn] does.
type WarnFunc func(message string, args ...any)

// MetricName wraps the function passed to WithMetricNames. If that function panics,
// the wrapper returns an empty name and logs the first panic.
func MetricName(metricName func(string) string, warn WarnFunc) func(string) string {
	if metricName == nil {
		return nil
	}
	var logOnce sync.Once
	return func(name string) (label string) {
		defer func() {
			if reason := recover(); reason != nil {
				logOnce.Do(func() {
					warn("the function passed to WithMetricNames panicked", "lock", name, "error", fmt.Sprint(reason))
				})
			}
		}()
		return metricName(name)
	}
}

// TelemetryPanicHandler returns a function that logs the first panic of a tracer or meter.
func TelemetryPanicHandler(warn WarnFunc) func(reason string) {
	var logOnce sync.Once
	return func(reason string) {
		logOnce.Do(func() { warn("a tracer or meter panicked", "error", reason) })
	}
}

// Retry wraps the policy passed to WithRetry. If the policy panics, the wrapper uses
// defaultPolicy and logs the first panic. Stopping instead could abandon a release.
func Retry(policy, defaultPolicy func() backoff.BackOff, warn WarnFunc) func() backoff.BackOff {
	var logOnce sync.Once
	r := &retry{policy: policy, defaultPolicy: defaultPolicy}
	r.onPanic = func(reason string) {
		logOnce.Do(func() { warn("the policy passed to WithRetry panicked", "error", reason) })
	}
	return func() backoff.BackOff { return &safeBackOff{retry: r} }
}

// A retry has what all backoffs of one client share.
type retry struct {
	policy, defaultPolicy func() backoff.BackOff
	onPanic               func(reason string)
}

// A safeBackOff is the backoff of one operation; see Retry.
type safeBackOff struct {
	retry            *retry
	custom, fallback backend.LazyBackOff
}

func (b *safeBackOff) Reset() { b.custom, b.fallback = backend.LazyBackOff{}, backend.LazyBackOff{} }

func (b *safeBackOff) NextBackOff() (delay time.Duration) {
	defer func() {
		if reason := recover(); reason != nil {
			b.retry.onPanic(fmt.Sprint(reason))
			delay = b.fallback.Next(b.retry.defaultPolicy)
		}
	}()
	return b.custom.Next(b.retry.policy)
}
