package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A deadlock is a cycle as the commands print it. Its JSON form is a stable
// interface, documented in docs/cli.md.
type deadlock struct {
	Cycle  []waitingCall `json:"cycle"`
	Behind []lockName    `json:"behind,omitempty"`
	// Possible marks a cycle that is inferred and cannot be confirmed. Only the command
	// deadlocks prints those.
	Possible bool `json:"possible,omitempty"`
}

type waitingCall struct {
	Client   clientInfo `json:"client"`
	Owner    string     `json:"owner"`
	Holds    lockName   `json:"holds"`
	HoldSite string     `json:"hold_site,omitempty"`
	WaitsFor lockName   `json:"waits_for"`
	Mode     string     `json:"mode,omitempty"`
	WaitSite string     `json:"wait_site,omitempty"`
	WaitsMS  *int64     `json:"waits_ms"` // nil if unknown
}

func newDeadlock(found inspect.Deadlock) (d deadlock) {
	for _, c := range found.Calls {
		client := newClientInfo(c.Client.ID, c.Client)
		call := waitingCall{
			Client: client, Owner: c.Owner, Holds: lockName(c.Holds), HoldSite: client.usefulSite(c.HoldSite),
			WaitsFor: lockName(c.WaitsFor), Mode: string(c.Mode), WaitSite: client.usefulSite(c.WaitSite),
		}
		if c.Waited >= 0 {
			call.WaitsMS = milliseconds(c.Waited)
		}
		d.Cycle = append(d.Cycle, call)
	}
	for _, name := range found.Behind {
		d.Behind = append(d.Behind, lockName(name))
	}
	return d
}

// fewCycles is how many cycles are printed where they are not the main result.
const fewCycles = 3

// describeDeadlocks returns the text for up to limit deadlocks, and what to do about them.
func describeDeadlocks(deadlocks []deadlock, limit int) string {
	if len(deadlocks) == 0 {
		return ""
	}
	var b strings.Builder
	for _, d := range deadlocks[:min(len(deadlocks), limit)] {
		title := "deadlock"
		if d.Possible {
			title = "possible deadlock"
		}
		fmt.Fprintf(&b, "%s of %s\n", title, cli.Plural(len(d.Cycle), "call"))
		for i, call := range d.Cycle {
			fmt.Fprintf(&b, "  %-3s %s", fmt.Sprint(i+1, "."), call.describe())
		}
		for _, name := range d.Behind {
			fmt.Fprintf(&b, "  %s is stuck behind this %s\n", name, title)
		}
	}
	if len(deadlocks) > limit {
		fmt.Fprintf(&b, "… %d more; see \"holdfast deadlocks\"\n", len(deadlocks)-limit)
	}
	if slices.ContainsFunc(deadlocks, func(d deadlock) bool { return d.Possible }) {
		b.WriteString("A possible deadlock is real if each process unlocks only after its wait ends.\n" +
			"To have such cycles confirmed, pass hold.Context(ctx) to the inner call.\n")
	}
	return b.String() + `To break a cycle, restart one of its processes or "holdfast unlock" one lock.` + "\n"
}

func (c waitingCall) describe() string {
	holds, waits := c.Holds.String(), "for "+c.WaitsFor.String()
	if c.HoldSite != "" {
		holds += ", acquired at " + inspect.Brief(c.HoldSite)
	}
	if c.WaitsMS != nil {
		waits = formatDuration(c.WaitsMS) + " " + waits
	}
	if c.Mode != "" {
		waits += " (" + c.Mode + ")"
	}
	if c.WaitSite != "" {
		waits += " at " + inspect.Brief(c.WaitSite)
	}
	return fmt.Sprintf("%s\n      owner  %s\n      holds  %s\n      waits  %s\n",
		c.Client.describe(c.Owner), inspect.Brief(c.Owner), holds, waits)
}

// warnOfUnconfirmed reports cycles that may or may not be deadlocks.
func (o *options) warnOfUnconfirmed(cycles []inspect.Deadlock) {
	for _, d := range cycles[:min(len(cycles), fewCycles)] {
		o.warn("a possible deadlock of %s on %s is unconfirmed; one of its processes may be paused, cut off or dead",
			cli.Plural(len(d.Calls), "call"), lockName(d.Calls[0].Holds))
	}
	if len(cycles) > fewCycles {
		o.warn("%d more are unconfirmed", len(cycles)-fewCycles)
	}
}

// deadlockSuspects returns the names of the locks whose holders wait for another lock.
// Client info reveals that, so all other locks need no further command.
func deadlockSuspects(statuses []lockStatus) (names []string) {
	for _, s := range statuses {
		if !s.kind().Counter() && slices.ContainsFunc(s.Holders, func(h holder) bool { return h.blocked }) {
			names = append(names, s.Name)
		}
	}
	return names
}

// markDeadlocks adds each deadlock to the locks that are part of it or stuck behind it.
func markDeadlocks(statuses []lockStatus, deadlocks []inspect.Deadlock) {
	if len(deadlocks) == 0 {
		return
	}
	inside, behind := map[string][]deadlock{}, map[string][]deadlock{} // by lock name
	for _, found := range deadlocks {
		cycle := newDeadlock(inspect.Deadlock{Calls: found.Calls}).Cycle
		var names []string
		for _, call := range found.Calls {
			names = append(names, call.Holds)
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
			inside[name] = append(inside[name], deadlock{Cycle: cycle})
		}
		for _, name := range found.Behind {
			behind[name] = append(behind[name], deadlock{Cycle: cycle, Behind: []lockName{lockName(name)}})
		}
	}
	for i := range statuses {
		s := &statuses[i]
		s.Deadlocked, s.Deadlocks = len(inside[s.Name]) > 0, slices.Concat(inside[s.Name], behind[s.Name])
	}
}

// awaitDeadlocks marks the deadlocks of these locks, and waits for their confirmation if
// there are candidates. It fails only if it is interrupted, because the locks are worth
// printing anyway.
func (conn *redisConn) awaitDeadlocks(ctx context.Context, statuses []lockStatus) error {
	names := deadlockSuspects(statuses)
	if len(names) == 0 {
		return nil
	}
	found, err := conn.reader.Deadlocks(ctx, names...)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case err != nil:
		conn.warn("deadlocks may be missing: %s", cli.ErrorText(err))
	default:
		conn.warnOfUnconfirmed(found.Unconfirmed)
	}
	markDeadlocks(statuses, found.Confirmed)
	return nil
}
