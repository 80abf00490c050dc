package lockstatus

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// Detail returns the lines that show prints for a lock.
func (s Status) Detail() string {
	var b strings.Builder
	state := "held"
	switch {
	case s.PartOf != "":
		state = "not a lock: the key " + PartOfLimiter(s.PartOf)
	case s.IsDamaged():
		state = "rate limiter, damaged"
	case s.Limiter != nil:
		state = "rate limiter"
	case s.Kind == inspect.Other:
		state = "not a lock: the key holds something else"
	case s.Kind.Counter():
		state = s.counterTitle()
	case s.reservedFor() != nil && s.pauseName() == "":
		state = "free, but " + reservedText
	case len(s.Holders) == 0 && LooksComposite(s.Name):
		state = "no such key"
	case len(s.Holders) == 0:
		state = "free"
	case s.readers() > 1:
		state += " by " + cli.Plural(s.readers(), "reader")
	}
	if name := s.pauseName(); name != "" {
		state += ", but not granted during the server's " + name
	}
	if s.Deadlocked {
		state += ", in a deadlock"
	} else if len(s.Deadlocks) > 0 {
		state += ", stuck behind a deadlock"
	}
	fmt.Fprintf(&b, "%s  %s\n", inspect.Name(s.Name), state)
	t := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	s.writePauses(t)
	s.writeCounter(t)
	for _, h := range s.Holders {
		h.writeDetail(t, s.Kind)
	}
	switch {
	case s.Kind.Counter():
	case s.reservedFor() != nil:
		fmt.Fprintf(t, "  expires\tin %s unless the waiter renews its reservation\n", FormatDuration(s.reservedFor().KeptMS))
	case s.LeaseMS != nil:
		fmt.Fprintf(t, "  expires\tin %s unless renewed\n", FormatDuration(s.LeaseMS))
	case len(s.Holders) > 0:
		fmt.Fprintf(t, "  expires\tnever (the lock has no lease)\n")
	}
	if s.Omitted > 0 {
		fmt.Fprintf(t, "  …\t%d more\n", s.Omitted)
	}
	if s.Limiter != nil {
		s.writeLimiter(t)
	} else if s.Kind != inspect.Other && s.Kind != inspect.Number {
		fmt.Fprintf(t, "  waiters\t%s\n", s.waiterCount())
	}
	for i, w := range s.Waiting {
		fmt.Fprintf(t, "  %d.\t%s\n", i+1, w)
	}
	if slices.ContainsFunc(s.Holders, Holder.hasNotReported) {
		fmt.Fprint(t, "  note\thost unknown: a client reports it after about 10s of holding,\n",
			"\tunless its options or ACL permissions prevent that\n")
	}
	_ = t.Flush() // writing to memory cannot fail
	return b.String()
}

// hasNotReported reports whether a holdfast client is known only by its ID.
func (h Holder) hasNotReported() bool {
	return h.Client.ID != "" && h.Client.Host == "" && !h.Client.Redisson
}

// writeDetail writes the lines for one holder to a tabwriter.
func (h Holder) writeDetail(t io.Writer, kind inspect.Kind) {
	role := "holder"
	if kind == inspect.ReadWrite && !h.Writes {
		role = "reader"
	}
	if h.Client.ID != "" {
		fmt.Fprintf(t, "  %s\t%s\n", role, h.Client.describe(h.Owner))
	}
	if kind == inspect.Permits {
		fmt.Fprintf(t, "  permit\t%s\n", h.Owner)
	} else {
		fmt.Fprintf(t, "  owner\t%s%s\n", inspect.Text(h.Owner), h.countSuffix(kind))
	}
	if h.Value != "" {
		fmt.Fprintf(t, "  value\t%s\n", inspect.Text(h.Value))
	}
	if h.Site != "" {
		fmt.Fprintf(t, "  site\t%s\n", inspect.Brief(h.Site))
	}
	if h.TraceID != "" && h.SpanID == "" {
		fmt.Fprintf(t, "  trace\t%s (not sampled)\n", h.TraceID)
	} else if h.TraceID != "" {
		fmt.Fprintf(t, "  trace\t%s, span %s\n", h.TraceID, h.SpanID)
	}
	if h.HeldMS != nil {
		fmt.Fprintf(t, "  since\t%s ago\n", FormatDuration(h.HeldMS))
	}
	if h.RenewedMS != nil {
		fmt.Fprintf(t, "  renewed\t%s ago\n", FormatDuration(h.RenewedMS))
	}
	if kind.Counter() {
		fmt.Fprintf(t, "  expires\t%s\n", h.permitExpiry())
	}
}

// countSuffix returns the permit count or reentrant hold count that follows an owner.
func (h Holder) countSuffix(kind inspect.Kind) string {
	switch {
	case kind == inspect.Semaphore:
		return ", " + cli.Plural(h.Count, "permit")
	case h.Count > 1:
		return fmt.Sprintf(", hold count %d", h.Count)
	}
	return ""
}

func (w Waiter) String() string {
	text := w.Client.describe(w.Owner)
	if w.WaitsMS != nil {
		text += ", waiting for " + FormatDuration(w.WaitsMS)
	}
	if w.Callers > 1 {
		text += fmt.Sprintf(", %d callers", w.Callers)
	}
	if w.KeptMS != nil && *w.KeptMS == 0 {
		text += ", queue entry expired"
	}
	return text
}
