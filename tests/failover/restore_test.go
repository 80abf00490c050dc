package failover

import (
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A client acquires an uncontended plain lock with RESTORE instead of a script. That path
// must not bypass the options. After a flush or a partition, there are two holders
// without them, and only one with both.
func TestBothOptionsPreserveExclusionWithRestore(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	redistest.NeedRedis(t, 7, 0, "locks are acquired by script there")
	runRepresentativeFaults(t, kind{hold: plainLock.hold, prepare: startRestoring}.workload)
}

// startRestoring acquires a free lock until the client uses RESTORE for it. That takes
// hundreds of round trips, and starts over if the client's trial is slow, so only each
// acquire has a time limit.
func startRestoring(tr *trial, p process) {
	hook := &restoreHook{key: tag + "streak"}
	p.rdb.AddHook(redistest.Around(hook.record))
	l := p.clients[0].RLock(hook.key)
	for pairs := 0; !hook.seen.Load(); pairs++ {
		if pairs == 10_000 {
			tr.Fatalf("got no RESTORE in %d acquires, want one", pairs)
		}
		hold, err := l.Lock(tr.ctx, holdfast.WithWait(stepTimeout))
		tr.must(err)
		_ = hold.Unlock(tr.ctx)
	}
}

// A restoreHook records whether a RESTORE of the key was sent.
type restoreHook struct {
	key  string
	seen atomic.Bool
}

func (h *restoreHook) record(send func() error, cmds ...redis.Cmder) error {
	for _, cmd := range cmds {
		if cmd.Name() == "restore" && cmd.Args()[1] == h.key {
			h.seen.Store(true)
		}
	}
	return send()
}
