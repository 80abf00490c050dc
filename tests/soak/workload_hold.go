package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A trackedHold is an outermost hold whose events are recorded from Lock to Unlock.
type trackedHold struct {
	*caller
	hold         holdfast.Hold
	lock         string
	id           string
	shared       bool   // a read hold or permits: it may overlap others
	underWrite   string // the ID of the write hold under which it reads
	trustedUntil int64  // the last time at which it was known to be held
	recordedAt   int64  // when trustedUntil was last recorded
}

// acquire calls lock and records the result. It returns nil if lock fails.
func (c *caller) acquire(name string, lease time.Duration, polls bool, lock func() (holdfast.Hold, error)) *trackedHold {
	return c.acquireWith(event{Lock: name, Lease: int64(lease), FixedLease: lease > 0, Polls: polls}, lock)
}

// acquireWith is like acquire, for a request that e describes.
func (c *caller) acquireWith(e event, lock func() (holdfast.Hold, error)) *trackedHold {
	w := c.worker
	e.Call = now()
	hold, err := lock()
	e.Time = now()
	if err != nil {
		e = event{Kind: kindAcquireFailed, Call: e.Call, Time: e.Time, Worker: w.config.Name,
			Lock: e.Lock, Polls: e.Polls, Reads: e.Reads, Err: err.Error()}
		if errors.Is(err, holdfast.ErrNotAcquired) {
			e.Err = "not acquired"
		}
		w.recorder.add(e)
		if !errors.Is(err, holdfast.ErrNotAcquired) && !errors.Is(err, context.Canceled) {
			c.pause(c.between(time.Millisecond, 20*time.Millisecond))
		}
		return nil
	}
	return c.track(e, hold)
}

// track records a new hold and starts to watch it.
func (c *caller) track(e event, hold holdfast.Hold) *trackedHold {
	w := c.worker
	c.holds++
	e.Kind, e.Worker, e.Hold = kindAcquired, w.config.Name, fmt.Sprintf("%s-%d", c.id, c.holds)
	// A quorum lock has one owner for each server, so it has no single trust window.
	if len(w.clients) == 1 {
		e.Owner = hold.Owner()
	}
	e.Lease = cmp.Or(e.Lease, int64(w.config.Watchdog))
	w.recorder.add(e)
	w.acquired.Add(1)
	h := &trackedHold{
		caller: c, hold: hold, lock: e.Lock, id: e.Hold,
		shared: e.Reads || e.Permits > 0, underWrite: e.UnderWrite, recordedAt: e.Time,
	}
	h.watch()
	return h
}

// watch records when the hold reports its loss, regardless of what its holder is doing.
func (h *trackedHold) watch() {
	lost := event{Kind: kindLost, Worker: h.worker.config.Name, Lock: h.lock, Hold: h.id, Owner: h.hold.Owner()}
	hold := h.hold
	context.AfterFunc(hold.Context(context.Background()), func() {
		<-hold.Done() // the report is complete only with both signals
		if err := hold.Err(); errors.Is(err, holdfast.ErrLost) {
			lost.Err = err.Error()
			h.worker.recorder.add(lost)
		}
	})
}

// held reports whether the hold is still trusted. If so, it advances trustedUntil to the
// time just before the check.
func (h *trackedHold) held() bool {
	at := now()
	if h.hold.Err() == nil {
		h.trustedUntil = at
		if at-h.recordedAt > 100*ms {
			h.recordedAt = at
			h.record(event{Kind: kindStillHeld, TrustedUntil: at})
		}
		return true
	}
	return false
}

func (h *trackedHold) record(e event) {
	e.Worker, e.Lock, e.Hold, e.Owner = h.worker.config.Name, h.lock, h.id, h.hold.Owner()
	h.worker.recorder.add(e)
}

// enter adds the hold to the register and records any conflicts. It returns false if the
// hold is already lost.
func (h *trackedHold) enter() bool {
	call := now()
	conflicts, err := h.worker.register.enter(h.lock, h.id, h.shared, h.underWrite)
	if err != nil {
		fatal(err)
	}
	held := h.held()
	for _, inside := range conflicts {
		conflict := event{Kind: kindConflict, Call: call, What: inside, TrustedUntil: h.trustedUntil}
		if !held {
			conflict.Err = "lost"
		}
		h.record(conflict)
	}
	return held
}

// work waits for d, or until the hold is lost.
func (h *trackedHold) work(d time.Duration) {
	for end := time.Now().Add(d); h.held() && time.Now().Before(end); {
		select {
		case <-time.After(min(20*time.Millisecond, time.Until(end))):
		case <-h.hold.Done():
		}
	}
}

// leave removes the hold from the register.
func (h *trackedHold) leave() {
	if err := h.worker.register.leave(h.lock, h.id); err != nil {
		fatal(err)
	}
	h.held()
}

// release leaves the register and unlocks. At the end of a round, Unlock gets a canceled
// context.
func (h *trackedHold) release() {
	h.leave()
	call := now()
	err := h.hold.Unlock(h.worker.ctx)
	h.record(event{Kind: kindUnlocked, Call: call, TrustedUntil: h.trustedUntil, Err: errText(err)})
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	if errors.Is(err, holdfast.ErrLost) {
		return "lost"
	}
	return err.Error()
}
