package multilock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// All servers stall while a quorum hold is re-acquiring a flushed member. A stall
// within the trust window only delays the repair. A longer one loses the hold, which
// must then be reported and must not be repaired.
func TestAStallWhileAMemberIsReacquired(t *testing.T) {
	t.Parallel()
	const lease = 1500 * time.Millisecond
	step := lease / 12
	if testing.Short() {
		step = lease / 2
	}
	for stall, survives := range map[time.Duration]bool{lease / 3: true, lease: false} {
		for offset := time.Duration(0); offset < lease; offset += step {
			redistest.RunVirtual(t, fmt.Sprintf("for %v after %v", stall, offset), func(t *testing.T) {
				p := newParliament(t, 3, holdfast.WithWatchdogTimeout(lease))
				outer := p.whole()
				inner := lockIn(t, outer.Context(within(t)), p.lock)
				redistest.Eventually(t, lease, "all members are re-entered", func() bool { return p.complete(inner, 2) })
				p.servers[0].Do(within(t), "FLUSHALL")
				time.Sleep(offset)
				for _, s := range p.servers {
					want(t, "Pause", s.Pause(), nil)
				}
				time.Sleep(stall)
				for _, s := range p.servers {
					want(t, "Resume", s.Resume(), nil)
				}
				outcome := holdfast.ErrLost
				if survives {
					outcome = nil
					redistest.Eventually(t, 2*lease, "the member is re-acquired", func() bool { return p.complete(inner, 2) })
				}
				for _, h := range []holdfast.Hold{inner, outer} {
					want(t, "Err", h.Err(), outcome)
					want(t, "Unlock", h.Unlock(within(t)), outcome)
				}
				empty(t, p.servers...)
			})
		}
	}
}
