package group

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/locking"
	"github.com/holdfast-go/holdfast/internal/telemetry"
)

// This file has the work, the lock delay and the critical sections of multi and quorum locks.

var _ holding.WorkHold = (*Hold)(nil)

// DelayRelease implements [holding.WorkHold]. A quorum's member that joins later is released
// without a delay, which is safe because the others are a majority.
func (h *Hold) DelayRelease(delay time.Duration) {
	h.section.DelayLeave(delay)
	h.mu.Lock()
	members := slices.Concat(h.members, h.unreleased) // Close leaves them locked until Unlock
	h.mu.Unlock()
	for _, m := range members {
		m.(holding.WorkHold).DelayRelease(delay)
	}
}

// WorkContext implements [holding.WorkHold]. No watchdog times the work's protection, because a
// quorum hold can outlive any one of its clients.
func (h *Hold) WorkContext(w *holding.Work, parent context.Context) context.Context {
	h.SetWork(w)
	h.MarkInUse()
	h.checkExpiry()
	return h.life.WorkContext(&h.mu, w, h.AttachOwner(parent))
}

// SetWork implements [holding.WorkHold].
func (h *Hold) SetWork(w *holding.Work) {
	h.mu.Lock()
	h.work = w // for members that join later
	h.mu.Unlock()
	for _, m := range h.LiveMembers() {
		m.(holding.WorkHold).SetWork(w)
	}
}

// Work implements [holding.WorkHold].
func (h *Hold) Work() *holding.Work {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.work
}

// FixedEnd implements [holding.WorkHold].
func (h *Hold) FixedEnd() time.Time {
	if slices.ContainsFunc(h.LiveMembers(), func(m holding.MemberHold) bool { return !m.(holding.WorkHold).FixedEnd().IsZero() }) {
		return h.TrustedUntil()
	}
	return time.Time{}
}

// AfterEnd implements [holding.WorkHold].
func (h *Hold) AfterEnd(fn func(cause error)) (stop func(), ended error) {
	h.checkExpiry()
	return h.life.AfterEnd(&h.mu, fn)
}

// Section implements [holding.WorkHold].
func (h *Hold) Section() *holding.Section { return h.section }

// SetSection implements [holding.WorkHold].
func (h *Hold) SetSection(s *holding.Section) {
	h.section = s
	h.life.OnEnd(&h.mu, h, s.Begin())
}

// NewSection returns the critical section of a call with ctx, or nil if it reenters no
// exclusive lock.
func (g *Group) NewSection(ctx context.Context, call Call) *holding.Section {
	var chains []*holding.Sections
	for _, c := range call.Claims {
		if chain := c.Sections(); chain != nil {
			chains = append(chains, chain)
		}
	}
	if len(chains) == 0 {
		return nil
	}
	// A rolling restart replaces every owner of a quorum hold, so the hold has a chain too. It
	// comes first, because callers may list the members in any order.
	for _, quorum := range g.quorums() {
		for _, outer := range HoldsFromContext(ctx) {
			if outer.group.Kind == "red" && SameMembers(outer.group.Locks, quorum.Locks) && outer.IsLive() {
				chains = slices.Insert(chains, 0, &outer.sections)
				break
			}
		}
	}
	return holding.NewSection(ctx, chains...)
}

// quorums returns g if it is a quorum lock, and otherwise the quorum locks among its parts.
func (g *Group) quorums() (quorums []*Group) {
	if g.Kind == "red" {
		return []*Group{g}
	}
	for _, part := range g.Parts {
		if quorum, ok := Of(part); ok {
			quorums = append(quorums, quorum)
		}
	}
	return quorums
}

// Enter waits for the call's turn at section, or returns the error of the call.
func (c Call) Enter(section *holding.Section, span telemetry.Acquire) error {
	err := c.Claims[0].Enter(c.Wait, section, span)
	if err != nil && errors.Is(backend.Cause(c.Wait), locking.ErrClosed) {
		return locking.ErrClosed // whichever member's client was closed
	}
	return err
}

// PassSection hands section to h, the result of its call, or leaves it if h is nil.
func PassSection(section *holding.Section, h *Hold) {
	if h == nil {
		section.Leave()
	} else if section != nil {
		h.SetSection(section)
	}
}
