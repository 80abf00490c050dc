package locktest

import (
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// manyStandbys makes one client wait for so many locks that most of them get no queue. Those
// standbys read the lease with a script of their own, and would fall back to attempts if the
// deployment rejected it.
func manyStandbys(f *fixture) {
	const names, maxIdleQueues = 40, 16
	hook := new(attemptHook)
	holder, standby := f.clients()[0], f.clientsWithHook(redistest.Around(hook.pass))[0]
	contests, holds := make([]*contest, names), make([]holdfast.Hold, names)
	for i := range contests {
		c := f.contest()
		contests[i], holds[i] = c, c.acquire(holder.RLock(c.name).Lock)
		c.start(0, standby.RLock(c.name).Lock)
	}
	if simnet.Virtual() && !f.backend.NoPubSub && !f.backend.NoQueue {
		contests[0].rest(hook)
		queues := 0
		for _, c := range contests {
			queues += len(c.queue.stored())
		}
		if queues > maxIdleQueues {
			f.Errorf("got %d queues, want at most %d", queues, maxIdleQueues)
		}
	}
	for i, c := range contests {
		f.mustUnlock(holds[i])
		f.mustUnlock(c.next(20 * time.Millisecond).hold)
	}
	for _, c := range contests {
		c.awaitCleanup()
	}
}
