package holdfasttest_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
)

// virtual runs test as a parallel subtest in a synctest bubble.
func virtual(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, test)
	})
}

// A recorder is a testing.TB that records failures instead of reporting them.
type recorder struct {
	testing.TB
	cleanups       []func()
	failures, logs []string
}

func (r *recorder) Helper()          {}
func (r *recorder) Failed() bool     { return len(r.failures) > 0 }
func (r *recorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *recorder) Logf(format string, args ...any) {
	r.logs = append(r.logs, fmt.Sprintf(format, args...))
}

func (r *recorder) Errorf(format string, args ...any) {
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

// record runs test and its cleanups.
func record(test func(t testing.TB)) *recorder {
	r, done := new(recorder), make(chan struct{})
	go func() {
		defer close(done)
		test(r)
	}()
	<-done
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
	return r
}

// wantFailures checks that r's failures contain the strings of want, one each, in order.
func wantFailures(t *testing.T, r *recorder, want ...string) {
	t.Helper()
	if !slices.EqualFunc(r.failures, want, strings.Contains) {
		t.Errorf("got failures %q, want %q", r.failures, want)
	}
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func must(hold holdfast.Hold, err error) holdfast.Hold {
	if err != nil {
		panic(err)
	}
	return hold
}

// inBubble reports whether the clock is virtual. A bubble begins in the year 2000.
func inBubble() bool { return time.Now().Year() < 2010 }

// wantWithin checks the time since start, but only in virtual time.
func wantWithin(t *testing.T, what string, start time.Time, limit time.Duration) {
	t.Helper()
	if took := time.Since(start); inBubble() && took > limit {
		t.Errorf("%s: got %v, want at most %v", what, took, limit)
	}
}
