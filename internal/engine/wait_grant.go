package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/tracing"
)

// This file has the waiter's side of direct handoff. internal/advisory/handoff.go has the
// protocol and its safety argument.

// A candidacy is the part of a ticket whose entry names an owner. It ends when the owner
// gets the lock, or else in returnTicket, which releases that owner.
type candidacy struct {
	advisory.Candidate
	owner *holding.Owner
}

// mayAcceptGrant reports whether the head should name its owner in a new entry. A grant's
// lease must be one that the watchdog extends, and must not exceed the caller's own. A grant
// cannot store a value.
func (w *localWaiter) mayAcceptGrant(waited time.Duration) bool {
	a := w.a
	return a.lock.resource.UsesDirectHandoff() && holding.RenewsGrant(a.options) && a.options.MinHold == 0 &&
		a.lock.resource.HoldValue == "" && a.lease > advisory.GrantLease && waited < advisory.MaxGrantWait && w.queue().CountsReceivers
}

// clearWayForGrants ends the client's lingering subscription to the shared channel once
// the head has joined a long queue. It would prevent grants for up to two seconds.
func (w *localWaiter) clearWayForGrants(status advisory.Status) {
	a, c := w.a, w.head().ticket.candidacy
	if c != nil && status.Length >= longQueue && time.Since(c.Since) < advisory.MaxGrantWait {
		a.PubSub.DropIdle(a.lock.driver.Channel(a.lock.resource.Key, ""))
	}
}

// dropStaleCandidacy returns the ticket if its entry names an owner that the head does not
// use, because an attempt was unanswered or because the head has inherited the ticket.
func (w *localWaiter) dropStaleCandidacy() {
	if t := w.ticket(); t != nil && t.candidacy != nil && t.candidacy.owner != w.o {
		w.returnTicket()
	}
}

// acceptGrant returns a hold if the head has been granted the lock. It must be called
// between attempts. A grant with less than half of its lease left is not accepted: the
// attempt that follows obtains the full lease, and reports no loss if it is too late.
func (w *localWaiter) acceptGrant() *holding.Hold {
	a, h := w.a, w.head()
	t := h.ticket
	if t == nil || t.candidacy == nil || t.candidacy.owner != w.o || h.own == nil || a.Running.Err() != nil {
		return nil
	}
	run, granted := t.candidacy.ParseGrant(h.own.LastMessage())
	if !granted || time.Since(t.candidacy.Since) > advisory.GrantLease/2 {
		return nil
	}
	a.span.Event(tracing.EventDirectHandoff) // first, because a tracer may block or panic
	hold := w.o.NewHold(&a.lock.resource, a.options, a.site)
	if !w.o.AddGrantedHold(hold, t.candidacy.Since, run) {
		w.returnTicket()
		return nil
	}
	t.candidacy, t.stored = nil, false
	a.Advisory.MarkContended(a.lock.resource.Key)
	w.recordAcquired(AcquireReply{}, advisory.Status{Length: 1}) // others probably wait
	return hold
}

// pauseGrants is called when a polling waiter has found the lock busy. If the lock is being
// handed off, and so is rarely free, it stops that. A failure is ignored: the next attempt
// leads to another try.
func (a *acquisition) pauseGrants() {
	if r := &a.lock.resource; r.Sharing != holding.Counted && advisory.IsGrantTTL(time.Until(a.holderExpiry)) {
		a.Sender.Start(advisory.PauseGrants(r.Key))
	}
}
