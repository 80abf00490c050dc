package lockstatus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A Deadlock is a cycle as the commands print it. Its JSON form is a stable
// interface, documented in [DeadlockHelp].
type Deadlock struct {
	Cycle  []waitingCall `json:"cycle"`
	Behind []Name        `json:"behind,omitempty"`
	// Possible marks a cycle that is inferred and cannot be confirmed. Only the command
	// deadlocks prints those.
	Possible bool `json:"possible,omitempty"`
}

type waitingCall struct {
	Client   Client `json:"client"`
	Owner    string `json:"owner"`
	Holds    Name   `json:"holds"`
	HoldSite string `json:"hold_site,omitempty"`
	WaitsFor Name   `json:"waits_for"`
	Mode     string `json:"mode,omitempty"`
	WaitSite string `json:"wait_site,omitempty"`
	WaitsMS  *int64 `json:"waits_ms"` // nil if unknown
}

// NewDeadlock returns the printable form of a cycle.
func NewDeadlock(found inspect.Deadlock) (d Deadlock) {
	for _, c := range found.Calls {
		client := newClientInfo(c.Client.ID, c.Client)
		call := waitingCall{
			Client: client, Owner: c.Owner, Holds: Name(c.Holds), HoldSite: client.usefulSite(c.HoldSite),
			WaitsFor: Name(c.WaitsFor), Mode: string(c.Mode), WaitSite: client.usefulSite(c.WaitSite),
		}
		if c.Waited >= 0 {
			call.WaitsMS = milliseconds(c.Waited)
		}
		d.Cycle = append(d.Cycle, call)
	}
	for _, name := range found.Behind {
		d.Behind = append(d.Behind, Name(name))
	}
	return d
}

// FewCycles is how many cycles are printed where they are not the main result.
const FewCycles = 3

// DescribeDeadlocks returns the text for up to limit deadlocks, and what to do about them.
func DescribeDeadlocks(deadlocks []Deadlock, limit int) string {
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
	if slices.ContainsFunc(deadlocks, func(d Deadlock) bool { return d.Possible }) {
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
		waits = FormatDuration(c.WaitsMS) + " " + waits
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

// DeadlockSuspects returns the names of the locks whose holders wait for another lock.
// Client info reveals that, so all other locks need no further command.
func DeadlockSuspects(statuses []Status) (names []string) {
	for _, s := range statuses {
		if !s.Kind.Counter() && slices.ContainsFunc(s.Holders, func(h Holder) bool { return h.blocked }) {
			names = append(names, s.Name)
		}
	}
	return names
}

// MarkDeadlocks adds each deadlock to the locks that are part of it or stuck behind it.
func MarkDeadlocks(statuses []Status, deadlocks []inspect.Deadlock) {
	if len(deadlocks) == 0 {
		return
	}
	inside, behind := map[string][]Deadlock{}, map[string][]Deadlock{} // by lock name
	for _, found := range deadlocks {
		cycle := NewDeadlock(inspect.Deadlock{Calls: found.Calls}).Cycle
		var names []string
		for _, call := range found.Calls {
			names = append(names, call.Holds)
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
			inside[name] = append(inside[name], Deadlock{Cycle: cycle})
		}
		for _, name := range found.Behind {
			behind[name] = append(behind[name], Deadlock{Cycle: cycle, Behind: []Name{Name(name)}})
		}
	}
	for i := range statuses {
		s := &statuses[i]
		s.Deadlocked, s.Deadlocks = len(inside[s.Name]) > 0, slices.Concat(inside[s.Name], behind[s.Name])
	}
}
