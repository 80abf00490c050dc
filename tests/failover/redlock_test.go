package failover

import (
	"context"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A majority of the servers restarts without data, which grants the lock to a second
// owner unless the clients use WithRecoveryDelay.
func TestTheRecoveryDelayProtectsAQuorumLockFromRestarts(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	majorityRestarted.run(t, kind{hold: acquireRedLock}.workload, neither, delayOnly)
}

var majorityRestarted = scenario{
	name:       "two of three servers restart empty",
	twoHolders: []setting{neither},
	play: func(tr *trial) {
		a, b, c := redistest.Start(tr), redistest.Start(tr), redistest.Start(tr)
		everywhere := tr.sideAt(a.Addr(), b.Addr(), c.Addr())
		tr.before(everywhere, everywhere)
		tr.during(acknowledged)
		tr.recoveryStarts()
		tr.must(a.Restart())
		tr.must(b.Restart())
		tr.after()
	},
}

func acquireRedLock(ctx context.Context, p process, name string, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	var members []holdfast.Lock
	for _, c := range p.clients {
		members = append(members, c.RLock(name))
	}
	return p.clients[0].RedLock(members...).Lock(ctx, opts...)
}
