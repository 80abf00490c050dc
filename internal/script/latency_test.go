package script

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The estimate ignores a stall, however many calls it delays. It follows a lasting change,
// up to its bound.
func TestRoundTripIgnoresAStall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		s := newSender(t, server.Client(t))
		want := func(when string, want time.Duration) {
			t.Helper()
			if got := s.RoundTrip("k"); got != want {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}
		send := func(roundTrip time.Duration) {
			server.SetRoundTrip(roundTrip)
			for range 5 {
				awaitReplies(t, s.Start(op(add, "k", "")))
				time.Sleep(time.Millisecond)
			}
		}
		awaitReplies(t, s.Start(op(add, "k", "")))
		want("after the first reply, which needed a new connection", 0)
		send(5 * time.Millisecond)
		want("after some replies", 5*time.Millisecond)

		server.SetRoundTrip(time.Second)
		for range maxWorkers {
			s.Start(op(add, "k", ""))
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Second)
		want("after a stall", 5*time.Millisecond)

		send(time.Second)
		want("on a slow server", maxRoundTrip)
	})
}

func TestALastingDelayIsADistanceOnlyIfItIsSteadyAndPlausible(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		roundTrips  [2]time.Duration // they alternate every three seconds
		wantDelayed bool
	}{
		"a move":             {[2]time.Duration{70 * ms, 120 * ms}, false},
		"a varying overload": {[2]time.Duration{70 * ms, 250 * ms}, true},
		"a steady overload":  {[2]time.Duration{350 * ms, 400 * ms}, true},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			s := newSender(t, server.Client(t))
			server.SetRoundTrip(ms)
			awaitReplies(t, s.Start(op(add, "k", "")))
			for start := time.Now(); time.Since(start) < 30*time.Second; time.Sleep(ms) {
				server.SetRoundTrip(c.roundTrips[time.Since(start)/(3*time.Second)%2])
				awaitReplies(t, s.Start(op(add, "k", "")))
			}
			if _, usual, _ := s.Delay("k"); usual > 0 != c.wantDelayed {
				t.Errorf("got a delay of %v, want a positive one: %t", usual, c.wantDelayed)
			}
		})
	}
}
