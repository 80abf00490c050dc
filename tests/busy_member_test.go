package tests

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
)

func TestAGroupThatIsNotAcquiredNamesTheBusyMembers(t *testing.T) {
	t.Parallel()
	for kind, busyMembers := range map[string]int{"multi": 1, "red": 2, "multi of red": 2} {
		t.Run(kind, func(t *testing.T) {
			onKind(t, kind, func(s *trio) {
				for _, server := range s.servers[:busyMembers] {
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
					ctx, cancel := context.WithTimeout(s.Context(), call.timeout)
					_, err := s.lock.Lock(ctx, call.opts...)
					cancel()
					wantOutcome(s, name, err, outcome{notAcquired: true, late: name == "deadline"})
					if text := err.Error(); strings.Count(text, `member "orders" on `) != busyMembers || strings.Contains(text, `member "orders:2"`) {
						s.Errorf("%s: got %q, want it to name the %d busy members", name, text, busyMembers)
					}
				}
			})
		})
	}
}
