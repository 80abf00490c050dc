package overload

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// holdJobs acquires the locks of n jobs at the same instant, so that their first renewals
// are due together.
func (s *slowServer) holdJobs(n int) []holdfast.Hold {
	holds := make([]holdfast.Hold, n)
	s.forEachJob(n, func(i int) { holds[i] = s.MustLock(s.Client.RLock(fixture.JobName(i))) })
	return holds
}

// wantPromptAcquires acquires free locks one after another while the server receives n
// operations on jobs. It checks how many of those the server receives during each acquire:
// about 500 in each of two iterations of the event loop, and no backlog.
func (s *slowServer) wantPromptAcquires(n int) {
	s.Helper()
	const limit = 1100
	most := 0
	for end := time.Now().Add(15 * time.Second); s.received().ops < n; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("got %d operations, want %d", s.received().ops, n)
		}
		before := s.received().ops
		s.MustLock(s.Client.RLock("free:" + time.Now().String()))
		most = max(most, s.received().ops-before)
	}
	s.Logf("at most %d operations during an acquire", most)
	if most > limit {
		s.Errorf("got %d operations during an acquire, want at most %d", most, limit)
	}
}

// A round of renewals takes the server a second. Acquires do not wait for it, and each lock
// is renewed once.
func TestAnAcquireOvertakesABacklogOfRenewals(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const locks = 4000
		s := newSlowServer(t)
		s.holdJobs(locks)
		time.Sleep(8900 * time.Millisecond)
		s.setOpTime(time.Second / locks)
		s.wantPromptAcquires(locks)
		time.Sleep(3 * time.Second)
		s.wantAtMost(locks, 20)
	})
}

// After its subscription was interrupted, a client verifies all holds. That takes the
// server longer than a verification may yield, and acquires still do not wait for it.
func TestAnAcquireOvertakesTheVerificationsAfterAReconnect(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const locks = 5000
		s := newSlowServer(t, holdfast.WithWatchdogTimeout(time.Minute))
		s.holdJobs(locks)
		time.Sleep(5 * time.Second) // until the client has subscribed
		s.setOpTime(2500 * time.Millisecond / locks)
		s.WantError("CLIENT KILL", s.Server.Do(s.Ctx(), "CLIENT", "KILL", "TYPE", "pubsub").Err(), nil)
		s.wantPromptAcquires(locks)
	})
}

// The round trip is so long that renewals would be late if they kept yielding. They stop in
// time, and no hold is lost.
func TestRenewalsUseAllWorkersOfADistantServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const locks, lease = 3000, 3 * time.Second
		s := newSlowServer(t, holdfast.WithWatchdogTimeout(lease))
		holds := s.holdJobs(locks)
		s.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Name == "EVALSHA" {
				return faultproxy.DelayReply(400 * time.Millisecond)
			}
			return faultproxy.Pass
		})
		time.Sleep(lease + time.Second)
		for _, h := range holds {
			if err := h.Err(); err != nil {
				t.Fatalf("got %v, want an open hold", err)
			}
		}
	})
}
