package main

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// findExceededWindows reports holds that were trusted for longer than their lease allows.
func (a *analysis) findExceededWindows() {
	for _, h := range a.holds {
		until, known := a.latestWindowEnd(h.Owner, h.trustedUntil)
		if known && h.trustedUntil > until {
			a.violate(checkWindow, h.Lock, h.trustedUntil,
				"%s was trusted %v after the end of its window", h.Hold, time.Duration(h.trustedUntil-until))
		}
	}
}

// findUntrustedGrants reports holds that were granted although every successful reply to
// their owner was untrusted.
func (a *analysis) findUntrustedGrants() {
	for _, h := range a.holds {
		_, confirmed := a.latestWindowEnd(h.Owner, h.Time)
		if i := slices.IndexFunc(a.byOwner[h.Owner],
			func(op event) bool { return op.Untrusted != "" }); i >= 0 && !confirmed && h.Owner != "" {
			a.violate(checkWindow, h.Lock, h.Time, "%s was granted without confirmation: %s", h.Hold,
				a.byOwner[h.Owner][i].Untrusted)
		}
	}
}

// maxLossReportDelay is how late a hold may report its loss, not counting machine
// freezes.
const maxLossReportDelay = 300 * time.Millisecond

// findEarlyLosses reports holds that were lost before their trust window ended although
// no data was lost, holds that the watchdog should have kept, and holds that reported their
// loss too late.
func (a *analysis) findEarlyLosses() {
	for _, h := range a.holds {
		if h.lost == 0 {
			continue
		}
		a.stats.Lost++
		until, known := a.earliestWindowEnd(h.Owner, h.lost, -freezeThreshold)
		latest, _ := a.earliestWindowEnd(h.Owner, h.lost, freezeThreshold)
		if a.Failover {
			latest, _ = a.latestWindowEnd(h.Owner, h.lost)
		}
		switch {
		case strings.HasPrefix(h.Lock, "held:") && a.frozenIn(span{h.lost - int64(a.Watchdog), h.lost}) > a.Watchdog/10:
			a.stats.Starved++ // a freeze used up the time for the renewal
		case strings.HasPrefix(h.Lock, "held:"):
			a.violate(checkLoss, h.Lock, h.lost,
				"%s was lost, although the watchdog had ten seconds for each renewal", h.Hold)
		case a.Host && !h.FixedLease && a.frozenIn(span{h.lost - h.Lease, h.lost}) < time.Duration(h.Lease/3):
			a.violate(checkLoss, h.Lock, h.lost, "%s was not renewed, although Redis was reachable", h.Hold)
		case !known:
		case h.lost < until-freezeThreshold && a.lostToDataLoss(h):
			a.stats.LostToDataLoss++
		case a.Failover && a.Topology == "cluster" && h.lost < until && time.Duration(until-h.lost) < failoverTimeout:
			// The library reads the clock once for a batch, which may go to several nodes
			// in turn.
		case h.lost < until && until-h.lost < max(int64(readTimeout), h.Time-h.Call) &&
			a.diedIn(h.Worker, span{h.Time - 3*second, h.Time}):
			// Likewise in a new process, which sends a batch command by command until it
			// has checked pipelines. That can take as long as the whole call.
		case time.Duration(until-h.lost) > time.Duration(freezeThreshold)+
			a.frozenIn(span{until - h.Lease - second, until - h.Lease + trustMargin(h.Lease)}):
			// The library reads the clock before the hook does. If the machine froze in
			// between, the window began earlier than the history shows.
			a.violate(checkLoss, h.Lock, h.lost, "%s was lost %v before the end of its window", h.Hold,
				time.Duration(until-h.lost))
		case h.unlock == 0 || h.unlock > h.lost: // otherwise Unlock found the loss
			latest = max(latest, a.exportedAt(h))
			late := time.Duration(h.lost-latest) - a.frozenIn(span{latest, h.lost})
			a.stats.addLossReport(late)
			if late > maxLossReportDelay {
				a.violate(checkWindow, h.Lock, h.lost, "%s reported its loss %v after the end of its window", h.Hold, late)
			}
		}
	}
}

// exportedAt returns until when a slow exporter may have kept a hold from its caller, who
// cannot observe a loss earlier. It returns 0 if there was no such delay.
func (a *analysis) exportedAt(h *holdRecord) (at int64) {
	for _, e := range a.exports[h.Lock] {
		if e.Worker == h.Worker && h.Call <= e.Call && e.Time <= h.Time {
			at = max(at, e.Time)
		}
	}
	return at
}

// lostToDataLoss reports whether a data loss explains that a hold was lost early.
func (a *analysis) lostToDataLoss(h *holdRecord) bool {
	return a.Failover && slices.ContainsFunc(a.faults, func(f event) bool {
		return losesData(f.What) && f.Call < h.lost && h.lost < f.Time+int64(a.Watchdog)
	})
}

// trustMargin returns how much shorter than its lease a trust window is.
func trustMargin(lease int64) int64 { return min(max(lease/100, 10*ms), lease/4) }

// latestWindowEnd returns an upper bound for the end of an owner's trust window, from the
// replies that arrived by the given time. The hook reads the clock after the library
// does, so the error is in the library's favor.
func (a *analysis) latestWindowEnd(owner string, before int64) (until int64, known bool) {
	for _, op := range a.byOwner[owner] {
		if op.setsLease() && op.mayBeTrustedAt(before) && !op.Unknown && len(op.Reply) > 0 &&
			op.Reply[0] == 1 && op.Time <= before {
			until, known = max(until, op.Call+op.Lease-trustMargin(op.Lease)), true
		}
	}
	return until, known
}

// earliestWindowEnd estimates the end of the trust window as the library computes it,
// which may be earlier than latestWindowEnd. An operation that was rejected and resent in
// another form counts from its first send. A reply that arrives later than slack after
// the end of the window is ignored. Among the duplicates of an acquire, only the first
// reply counts. A later acquire starts a new window, because the owner of a fair lock may
// have taken it during a grace period without trusting it.
func (a *analysis) earliestWindowEnd(owner string, before, slack int64) (until int64, known bool) {
	firstSend := int64(0)
	acquired := map[int]int64{} // when, by the count before it
	for _, op := range a.byOwner[owner] {
		acquires := strings.HasSuffix(op.Verb, ".acquire")
		switch {
		case strings.HasSuffix(op.Verb, ".release"), op.Verb == "rlock.pass_on", op.Untrusted != "":
		case strings.HasPrefix(op.Lock, "extend:") && !acquires: // Extend may have given up before the reply
		case a.Failover && isRedirect(op.Err): // the observer sees each node's reply
			firstSend = cmp.Or(firstSend, op.Call)
		case acquires && op.Call < acquired[op.Count]: // a duplicate
		case !op.Unknown && len(op.Reply) == 0:
			if firstSend == 0 && causesResend(op.Err) {
				firstSend = op.Call
			}
		case len(op.Reply) > 0 && op.Time <= before:
			call := op.Call
			if firstSend != 0 {
				call, firstSend = firstSend, 0
			}
			if acquires && op.Reply[0] == 1 {
				acquired[op.Count] = op.Time
			}
			// The process may freeze after the hook has seen the reply, and before the
			// library has extended the window.
			late := int64(a.frozenIn(span{op.Time, max(until, op.Time)}))
			if op.Reply[0] == 1 && (!known || acquires && op.Count == 0 || op.Time+late < until+slack) {
				until, known = max(until, call+op.Lease-trustMargin(op.Lease)), true
			}
		}
	}
	return until, known
}

func isRedirect(err string) bool {
	return strings.HasPrefix(err, "MOVED") || strings.HasPrefix(err, "ASK")
}

// causesResend reports whether an error makes the library resend the operation in another
// form.
func causesResend(err string) bool {
	return strings.HasPrefix(err, "NOSCRIPT") || strings.HasPrefix(err, "TRYAGAIN") || strings.HasPrefix(err, "CROSSSLOT")
}
