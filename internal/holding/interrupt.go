package holding

import (
	"context"
	"time"
)

// A reentry keeps its owner reserved while it waits for replicas, so a stalled replica
// would block the owner's Unlocks. An Unlock therefore interrupts such an attempt. The
// reentry then continues as after a timeout: it starts a rollback, which rules out a local
// handoff, before it unreserves the owner.
const (
	interruptAfter = 250 * time.Millisecond // responsive replicas acknowledge sooner
	interruptEvery = 10 * time.Millisecond  // other reentries may reserve the owner first
)

// Interruptible lets an Unlock that has waited for the current reservation call interrupt,
// possibly several times. interrupt must not block.
func (o *Owner) Interruptible(interrupt func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.interrupt = interrupt
}

// awaitUnreserved reports whether the channel that begin returned was closed before ctx
// was done.
func (r *release) awaitUnreserved(ctx context.Context, unreserved <-chan struct{}) bool {
	o := r.h.owner
	var due <-chan time.Time
	for {
		if o.backend.Confirmer.WaitsForReplicas() {
			pause := interruptAfter
			if r.interrupting {
				pause = interruptEvery
			}
			due = time.After(pause)
		}
		select {
		case <-unreserved:
			return true
		case <-ctx.Done():
			return false
		case <-due:
		}
		o.mu.Lock()
		interrupt := o.interrupt
		o.mu.Unlock()
		if r.interrupting = true; interrupt != nil {
			interrupt()
		}
	}
}
