package failover

import (
	"io"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A gate is a go-redis hook. Once closed, it fails all commands like a lost connection.
type gate struct{ closed atomic.Bool }

// on returns a side whose clients pass through the gate.
func (g *gate) on(s side) side {
	return func() []redis.UniversalClient {
		rdbs := s()
		for _, rdb := range rdbs {
			rdb.AddHook(redistest.Around(g.pass))
		}
		return rdbs
	}
}

func (g *gate) pass(send func() error, cmds ...redis.Cmder) error {
	if !g.closed.Load() {
		return send()
	}
	for _, cmd := range cmds {
		cmd.SetErr(io.EOF)
	}
	return io.EOF
}

// hideFaultFrom closes the holder's gate if the trial expects two holders and needs no
// renewals. A holder that reaches Redis after the fault may verify its locks, and notice
// the loss before a contender acquires.
func (tr *trial) hideFaultFrom(holder *gate) {
	if tr.lease == longLease {
		holder.closed.Store(true)
	}
}
