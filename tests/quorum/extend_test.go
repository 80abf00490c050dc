package quorum_test

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Extend succeeds on a majority and its request to the third member fails. That failure
// does not mean that the program relies on the hold. When the lease expires, Err returns
// ErrLost, but no loss is logged.
func TestALeaseThatExpiresAfterAMemberMissedExtendIsNotLoggedAsLost(t *testing.T) {
	t.Parallel()
	fixture.WithKind(t, "red", func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Lock, holdfast.WithLease(10*time.Second))
		time.Sleep(time.Second) // the third member joins
		s.Links[2].DropScripts.Store(true)
		fixture.WantError(s.T, "Extend", h.Extend(s.Context(), 20*time.Second), nil)
		time.Sleep(time.Minute)
		fixture.WantError(s.T, "Err", h.Err(), holdfast.ErrLost)
		if got := s.Logs.Lines(s, "holdfast: hold lost"); len(got) > 0 {
			s.Errorf("got the log lines %v, want none", got)
		}
	})
}
