package interop

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Java's waiter has seen a lease of ten minutes. It stays out during the lock delay, and
// acquires when that ends.
func TestJavaWaitsForTheLockDelay(t *testing.T) {
	runValueCases(t, []testCase{{"lock delay", "lock fair fenced write", func(f *fixture) {
		const delay = time.Second
		var (
			javaSide    = f.newHandle(f.second)
			pending     <-chan result
			interrupted time.Time
		)
		err := f.first.(*goClient).lock(f.spec).Do(f.Context(), func(context.Context) error {
			pending, interrupted = f.beginJavaWait(javaSide), time.Now()
			return context.Canceled
		}, holdfast.WithLease(longLease), holdfast.WithLockDelay(delay))
		if !errors.Is(err, context.Canceled) {
			f.Fatalf("Do: got %v, want context.Canceled", err)
		}
		f.wantAcquired(pending)
		if got := time.Since(interrupted); got < delay {
			f.Errorf("Java acquired after %v, want at least %v", got, delay)
		}
		javaSide.unlock()
		f.wantNoKeys()
	}}})
}
