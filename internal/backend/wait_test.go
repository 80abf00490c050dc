package backend

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// The lazy context and a standard one are observed before and after they end, with every
// pair of methods, because some methods start the timer and others do not.
func TestAWaitBehavesLikeAStandardTimeout(t *testing.T) {
	type key struct{}
	errParent := errors.New("the parent's cause")
	observers := map[string]func(context.Context) any{
		"Err":   func(ctx context.Context) any { return ctx.Err() },
		"Cause": func(ctx context.Context) any { return context.Cause(ctx) },
		"Value": func(ctx context.Context) any { return ctx.Value(key{}) },
		"Deadline": func(ctx context.Context) any {
			deadline, _ := ctx.Deadline()
			return deadline
		},
		"Done": func(ctx context.Context) any {
			select {
			case <-ctx.Done():
				return true
			default:
				return false
			}
		},
	}
	for _, end := range []string{"timeout", "parent's deadline", "parent canceled", "canceled"} {
		for first := range observers {
			for second, observe := range observers {
				synctest.Test(t, func(t *testing.T) {
					parentTimeout := time.Hour
					if end == "parent's deadline" {
						parentTimeout = time.Second
					}
					parent, stop := context.WithTimeout(context.WithValue(t.Context(), key{}, 1), parentTimeout)
					defer stop()
					parent, cancelParent := context.WithCancelCause(parent)
					defer cancelParent(nil)
					wait := NewWait(parent, time.Minute, nil)
					lazy, cancelLazy := ReportExpiry(wait), wait.Cancel
					defer cancelLazy()
					standard, cancel := context.WithTimeout(parent, time.Minute)
					defer cancel()
					if got, want := observers[first](lazy), observers[first](standard); got != want {
						t.Errorf("%s before the end: got %v, want %v", first, got, want)
					}
					switch end {
					case "parent canceled":
						cancelParent(errParent)
					case "canceled":
						cancelLazy()
						cancel()
					}
					<-standard.Done()
					synctest.Wait()
					if got, want := observe(lazy), observe(standard); got != want {
						t.Errorf("%s, %s, %s: got %v, want %v", first, end, second, got, want)
					}
				})
			}
		}
	}
}

// A wait that ends at the clock's next tick anyway needs no timer for a later deadline.
// doneUntilTick returns the parent's channel two ticks before the deadline, and the
// timeout's own channel one tick before it.
func TestATimeoutStartsOnlyIfItPrecedesTheNextTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := NewWait(t.Context(), 2*tickInterval, nil)
		ctx.EndFirstAttempt()
		defer ctx.Cancel()
		if doneUntilTick(ctx) != t.Context().Done() || ctx.Err() != nil || ctx.timed != nil {
			t.Error("got a timer two ticks before the deadline, want only the parent's channel")
		}
		time.Sleep(tickInterval)
		if doneUntilTick(ctx) != ctx.Done() {
			t.Error("got the parent's channel one tick before the deadline, want the timer's")
		}
	})
}
