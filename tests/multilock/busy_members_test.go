package multilock_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Other owners hold enough members to block the lock. However the call ends, its error is
// ErrNotAcquired and names exactly those members and their servers. If the context's
// deadline ended the call, the error is also DeadlineExceeded.
func TestAGroupThatIsNotAcquiredNamesTheBusyMembers(t *testing.T) {
	t.Parallel()
	for kind, busyMembers := range map[string]int{"multi": 1, "red": 2, "multi of red": 2} {
		t.Run(kind, func(t *testing.T) {
			fixture.WithKind(t, kind, func(s *fixture.ThreeServers) {
				for _, server := range s.Servers[:busyMembers] {
					server.HSet("orders", "other:1", "1")
					server.SetTTL("orders", time.Hour)
				}
				for name, call := range map[string]struct {
					timeout time.Duration
					opts    []holdfast.AcquireOption
				}{
					"single attempt": {time.Minute, []holdfast.AcquireOption{holdfast.WithWait(0)}},
					"wait":           {time.Minute, []holdfast.AcquireOption{holdfast.WithWait(time.Second)}},
					"deadline":       {time.Second, nil},
				} {
					// A call that knows of other waiters joins them, and tries no other
					// member.
					time.Sleep(3 * time.Second)
					ctx, cancel := context.WithTimeout(s.Context(), call.timeout)
					_, err := s.Lock.Lock(ctx, call.opts...)
					cancel()
					fixture.WantOutcome(s, name, err, fixture.Outcome{NotAcquired: true, DeadlineExceeded: name == "deadline"})
					if text := err.Error(); strings.Count(text, `member "orders" on `) != busyMembers || strings.Contains(text, `member "orders:2"`) {
						s.Errorf("%s: got %q, want it to name the %d busy members", name, text, busyMembers)
					}
				}
			})
		})
	}
}
