package telemetry

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const (
	holdLostMessage   = "holdfast: hold lost"
	memberLostMessage = "holdfast: quorum member lost"
)

func TestAQuorumHoldThatSurvivesLogsOnlyItsLostMember(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"red", "multi of red"} {
		fixture.WithKind(t, kind, func(s *fixture.ThreeServers) {
			h := s.Acquire(s.Lock)
			time.Sleep(time.Second) // the third member joins
			s.Servers[2].FlushAll()
			time.Sleep(15 * time.Second)
			s.Unlock(h)
			if got := s.Logs.Lines(s, holdLostMessage); len(got) > 0 {
				s.Errorf("%s: got %v, want no lost hold", kind, got)
			}
			got := s.Logs.Lines(s, memberLostMessage)
			if len(got) != 1 || got[0]["lock"] != "red(orders, orders, orders)" || got[0]["remaining"] != 2.0 ||
				got[0]["reason"] != "key_gone" || !strings.HasSuffix(fmt.Sprint(got[0]["server"]), "/0") {
				s.Errorf("%s: got %v, want one line with the lock, the server, the reason and 2 remaining", kind, got)
			}
		})
	}
}

func TestALostGroupHoldIsLoggedOnceUnderItsOwnName(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"multi", "red", "multi of red"} {
		for name, c := range map[string]struct {
			lease, work time.Duration
			flush       bool
		}{
			"found by a renewal": {work: 15 * time.Second, flush: true},
			"found by Unlock":    {flush: true},
			"expired":            {lease: 2 * time.Second, work: 2 * time.Second},
		} {
			fixture.WithKind(t, kind, func(s *fixture.ThreeServers) {
				h, err := s.Lock.TryLock(s.Context(), time.Second, c.lease)
				if err != nil {
					s.Fatal(err)
				}
				time.Sleep(time.Second) // the third member joins
				if c.flush {
					s.Servers[0].FlushAll()
					s.Servers[2].FlushAll()
				}
				time.Sleep(c.work)
				fixture.WantError(s.T, "Unlock", h.Unlock(context.Background()), holdfast.ErrLost)
				time.Sleep(10 * time.Second) // for lines that the rate limit defers
				got := s.Logs.Lines(s, holdLostMessage)
				if len(got) != 1 || got[0]["lock"] != s.Lock.Name() || !strings.Contains(fmt.Sprint(got[0]["error"]), `member "orders`) {
					s.Errorf("%s, %s: got %v, want one line that names %s and a member", kind, name, got, s.Lock.Name())
				}
				if got := s.Logs.Lines(s, memberLostMessage); !c.flush && len(got) > 0 {
					s.Errorf("%s, %s: got %v, want no lost member", kind, name, got)
				}
			})
		}
	}
}
