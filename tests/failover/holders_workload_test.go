package failover

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
)

// An acquireFunc acquires the lock or permit with the given name.
type acquireFunc func(ctx context.Context, p process, name string, opts ...holdfast.AcquireOption) (holdfast.Hold, error)

// A kind is a pair of acquisitions that exclude each other.
type kind struct {
	name    string
	hold    acquireFunc
	contend acquireFunc           // nil if it is the same as hold
	prepare func(*trial, process) // optional; runs before the fault
}

// holders is the workload in which one process keeps the locks that it acquires before
// and during the fault. Two contenders then wait for all of them: one that has used the
// deployment before, and a new one.
type holders struct {
	*trial
	kind          kind
	holder        process
	contender     process
	contenderSide side
	holderGate    gate

	names   []string
	kept    []holdfast.Hold
	waiting atomic.Int64 // contenders' calls for one of names
	unused  atomic.Int64 // contenders' calls for a lock that was never held
}

func (k kind) workload(tr *trial) workload {
	if k.contend == nil {
		k.contend = k.hold
	}
	return &holders{trial: tr, kind: k}
}

// tag puts every lock on the first primary of a cluster.
const tag = "{b}"

func (w *holders) before(holder, contender side) {
	w.holder, w.contender, w.contenderSide = w.newProcess(w.holderGate.on(holder)), w.newProcess(contender), contender
	for _, p := range []process{w.contender, w.holder} {
		// This waits for the recovery delay at first use.
		hold, err := w.kind.contend(w.ctx, p, tag+"first use", holdfast.WithWait(stepTimeout))
		w.must(err)
		_ = hold.Unlock(w.ctx)
		if w.kind.prepare != nil {
			w.kind.prepare(w.trial, p)
		}
	}
	w.acquire("before", false)
}

func (w *holders) during(refuse bool) {
	w.acquire("during", refuse)
	w.hideFaultFrom(&w.holderGate)
}

// acquire makes the holder acquire three locks. One has a fixed lease and is never renewed.
// The watchdog renews the second, and Extend the third.
func (w *holders) acquire(phase string, refuse bool) {
	wait := holdfast.WithWait(stepTimeout)
	if refuse {
		wait = holdfast.WithWait(unacknowledgedWait)
	}
	var calls sync.WaitGroup
	var mu sync.Mutex
	for style, lease := range map[string]time.Duration{"fixed": w.lease, "renewed": 0, "extended": w.lease} {
		name := tag + phase + ":" + style
		w.names = append(w.names, name)
		calls.Go(func() {
			hold, err := w.kind.hold(w.ctx, w.holder, name, wait, holdfast.WithLease(lease))
			switch {
			case refuse && err == nil:
				w.Errorf("got %q, want an error because no replica acknowledged it", name)
			case refuse && (errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrNotAcquired)):
				return // a retry may find the lock busy until the first attempt is rolled back
			case err != nil:
				w.Errorf("holder: %v", err)
				return
			}
			w.granted(name, hold, true)
			if style == "extended" {
				w.tasks.Go(func() { w.keepExtending(hold) })
			}
			mu.Lock()
			defer mu.Unlock()
			w.kept = append(w.kept, hold)
		})
	}
	calls.Wait()
}

func (w *holders) keepExtending(hold holdfast.Hold) {
	for {
		select {
		case <-time.After(w.lease / 3):
			_ = hold.Extend(w.ctx, w.lease) // a failure only ends the hold sooner
		case <-hold.Done():
			return
		case <-w.ctx.Done():
			return
		}
	}
}

func (w *holders) after() {
	for _, p := range []process{w.contender, w.newProcess(w.contenderSide)} {
		for _, name := range w.names {
			w.contend(p, name, &w.waiting)
		}
		w.contend(p, tag+"unused", &w.unused)
	}
}

// contend acquires and releases a lock in the background, and counts the call in pending
// until it has succeeded.
func (w *holders) contend(p process, name string, pending *atomic.Int64) {
	pending.Add(1)
	w.tasks.Go(func() {
		hold, err := w.kind.contend(w.ctx, p, name)
		if err != nil {
			if w.ctx.Err() == nil {
				w.Errorf("contender: %v", err)
			}
			return
		}
		w.granted(name, hold, false)
		_ = hold.Unlock(w.ctx)
		pending.Add(-1)
	})
}

func (w *holders) awaitGrants() {
	w.eventually("an unused lock is granted", func() bool { return w.unused.Load() == 0 })
	// A lock that survived the fault stays with its holder. Any other expires within a
	// lease, and the contenders must have the chance to get it while the holder keeps it.
	deadline := time.Now().Add(w.lease + time.Second)
	w.eventually("a lease has passed", func() bool { return w.waiting.Load() == 0 || time.Now().After(deadline) })
	for _, hold := range w.kept {
		w.tasks.Go(func() { w.unlock(hold) })
	}
	w.eventually("every lock is granted again", func() bool { return w.waiting.Load() == 0 })
}
