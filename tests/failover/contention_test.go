package failover

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Busy callers use local handoffs and the advisory queue while the primary is flushed or
// partitioned. There are two holders without the options, and never with both, which also
// grant nothing that no replica acknowledged. The contenders acquire the lock again
// afterwards. The test is not parallel, because it would slow down the other trials.
func TestBothOptionsPreserveExclusionUnderContention(t *testing.T) {
	redistest.Long(t)
	flushed.run(t, newContention, neither, both)
	partitioned.run(t, func(tr *trial) workload {
		tr.lease = normalLease // the replica may have the key of an earlier hold, which must expire
		return newContention(tr)
	}, neither, both)
}

const contendedLock = tag + "contended"

// contention is the workload in which the callers of two processes on each side take
// turns on one lock, through the advisory queue and local handoffs. When the fault
// occurs, one caller keeps a hold that was handed off to it, and the others are queued.
type contention struct {
	*trial
	observer   process
	holderGate gate

	owners    sync.Map     // a handoff passes on the owner
	handedOff atomic.Bool  // a handoff has occurred
	grants    atomic.Int64 // holds that were not handed off
	keepNext  atomic.Bool  // the next handed-off hold on the holder's side is kept
	keeping   atomic.Bool
	faulted   atomic.Bool
	served    [2]atomic.Bool // the contender has acquired the lock after the fault
}

func newContention(tr *trial) workload { return &contention{trial: tr} }

func (w *contention) before(holder, contender side) {
	w.observer = w.newProcess(holder)
	for i := range w.served {
		onHolderSide, onContenderSide := w.newProcess(w.holderGate.on(holder)), w.newProcess(contender)
		for range 4 {
			w.tasks.Go(func() { w.takeTurns(onHolderSide, nil) })
			w.tasks.Go(func() { w.takeTurns(onContenderSide, &w.served[i]) })
		}
	}
	w.eventually("the lock is handed off", w.handedOff.Load)
	w.awaitQueue()
}

func (w *contention) awaitQueue() {
	w.eventually("waiters are in the advisory queue", func() bool {
		return w.observer.rdb.Exists(w.ctx, keys.AdvisoryQueue(contendedLock)).Val() == 1
	})
}

// takeTurns acquires and releases the lock until the trial ends. served is nil on the
// holder's side.
func (w *contention) takeTurns(p process, served *atomic.Bool) {
	l := p.clients[0].RLock(contendedLock)
	for w.ctx.Err() == nil {
		hold, err := l.Lock(w.ctx)
		if err != nil {
			if w.ctx.Err() == nil {
				w.Errorf("caller: %v", err)
			}
			return
		}
		w.granted(contendedLock, hold, true)
		_, handedOff := w.owners.LoadOrStore(hold.Owner(), true)
		if handedOff {
			w.handedOff.Store(true)
		} else {
			w.grants.Add(1)
		}
		switch {
		case served != nil && w.faulted.Load():
			served.Store(true)
		case served == nil && handedOff && w.keepNext.CompareAndSwap(true, false):
			w.keep(hold)
		}
		w.unlock(hold)
	}
}

func (w *contention) keep(hold holdfast.Hold) {
	w.keeping.Store(true)
	select {
	case <-hold.Done():
	case <-w.ctx.Done():
	}
}

func (w *contention) during(refuse bool) {
	if refuse {
		start := w.grants.Load()
		time.Sleep(3 * unacknowledgedWait) // enough for several turns
		// One call may still return a hold that was acknowledged earlier.
		if got := w.grants.Load() - start; got > 1 {
			w.Errorf("got %d grants that no replica acknowledged, want none", got)
		}
		return
	}
	w.keepNext.Store(true)
	w.eventually("a caller keeps a hold that was handed off", w.keeping.Load)
	w.awaitQueue()
	w.hideFaultFrom(&w.holderGate)
}

func (w *contention) after() { w.faulted.Store(true) }

func (w *contention) awaitGrants() {
	w.eventually("both contenders acquire the lock again", func() bool { return w.served[0].Load() && w.served[1].Load() })
}
