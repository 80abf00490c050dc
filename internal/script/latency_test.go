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
	const ms, s = time.Millisecond, time.Second
	type phase struct{ roundTrip, length time.Duration }
	for name, c := range map[string]struct {
		phases      []phase
		wantDelayed bool
	}{
		"a move":             {[]phase{{70 * ms, 5 * s}, {120 * ms, 5 * s}}, false},
		"a move and a stall": {[]phase{{70 * ms, 18 * s}, {s, 5 * s}, {80 * ms, s}}, false},
		"a varying overload": {[]phase{{70 * ms, 6 * s}, {250 * ms, 6 * s}, {70 * ms, 6 * s}}, true},
		"a steady overload":  {[]phase{{350 * ms, 30 * s}}, true},
		"an overload that grows once it is taken for a move": {[]phase{{70 * ms, 10 * s}, {s, 5 * s}, {80 * ms, s}}, true},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			sender := newSender(t, server.Client(t))
			for _, p := range append([]phase{{ms, 50 * ms}}, c.phases...) {
				server.SetRoundTrip(p.roundTrip)
				for start := time.Now(); time.Since(start) < p.length; time.Sleep(ms) {
					awaitReplies(t, sender.Start(op(add, "k", "")))
				}
			}
			if usual := sender.Delay("k").Usual; (usual > 0) != c.wantDelayed {
				t.Errorf("got a delay of %v, want a positive one: %t", usual, c.wantDelayed)
			}
		})
	}
}
