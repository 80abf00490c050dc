package callsite

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

//go:noinline
func capture(r *Recorder) Site { return r.Capture() }

// Two sites of one goroutine have the same nonzero goroutine ID, and a site of another
// goroutine has a different one. A site prints as the caller's file and line.
func TestASiteIdentifiesItsGoroutine(t *testing.T) {
	r, other := new(Recorder), make(chan Site)
	go func() { other <- capture(r) }()
	first, second, third := capture(r), capture(r), <-other
	if first.Goroutine() == 0 || first.Goroutine() != second.Goroutine() || first.Goroutine() == third.Goroutine() {
		t.Errorf("got %d, %d and %d, want only the first two equal", first.Goroutine(), second.Goroutine(), third.Goroutine())
	}
	if !strings.HasPrefix(first.String(), "callsite/callsite_test.go:") {
		t.Errorf("got %q, want a line of this file", first)
	}
}

// With Unlimited set, a capture beyond the rate limit has a call site but no goroutine
// ID. A capture in a later second has the ID again.
func TestGoroutineCaptureIsRateLimitedEvenIfSitesAreNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Recorder{Unlimited: true}
		for range PerSecond {
			capture(r)
		}
		if site := capture(r); site.Goroutine() != 0 || site.String() == "" {
			t.Errorf("got %q on goroutine %d, want only the call site", site, site.Goroutine())
		}
		if time.Sleep(2 * time.Second); capture(r).Goroutine() == 0 {
			t.Error("got no goroutine in a later second, want one")
		}
	})
}
