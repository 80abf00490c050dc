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
