package interop

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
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

// Nobody announces the end of this delay, and Java's first waiter gives up before it. The second
// must not go on sleeping for the lease of ten minutes.
func TestJavaAcquiresAfterTheLockDelayOfAClosedClient(t *testing.T) {
	runValueCases(t, []testCase{{"closed during a lock delay", "lock fair fenced write", func(f *fixture) {
		const delay = 3 * time.Second
		var (
			exiting            = &goClient{client: f.first.(*goClient).newClient()}
			impatient, patient = f.newHandle(f.second), f.newHandle(f.second)
			gaveUp, pending    <-chan result
			interrupted        time.Time
		)
		err := exiting.lock(f.spec).Do(f.Context(), func(context.Context) error {
			gaveUp = impatient.begin("tryLock", delay-time.Second, 0)
			f.awaitWaiter(f.spec)
			pending, interrupted = f.beginJavaWait(patient), time.Now()
			return context.Canceled
		}, holdfast.WithLease(longLease), holdfast.WithLockDelay(delay))
		if err := errors.Join(err, exiting.client.Close()); !errors.Is(err, context.Canceled) {
			f.Fatalf("Do: got %v, want context.Canceled", err)
		}
		if f.await(gaveUp, redistest.HangTimeout).ok {
			f.Fatal("the first waiter has acquired during the delay")
		}
		f.wantAcquired(pending)
		if got := time.Since(interrupted); got < delay {
			f.Errorf("Java acquired after %v, want at least %v", got, delay)
		}
		f.Logf("Java acquired %v after the delay", time.Since(interrupted)-delay)
		patient.unlock()
		f.wantNoKeys()
	}}})
}
