package lockstatus

import (
	"fmt"
	"io"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// counterTitle returns what show prints after the name of a semaphore, latch or number.
func (s Status) counterTitle() string {
	switch s.Kind {
	case inspect.Latch:
		return "latch"
	case inspect.Number:
		return fmt.Sprintf("integer %d: may be a semaphore or a latch without waiters", *s.Value)
	}
	return "semaphore"
}

// counterSummary returns the HOLDER column of a semaphore or a latch.
func (s Status) counterSummary() string {
	switch {
	case s.Kind == inspect.Latch && s.Value == nil:
		return "open"
	case s.Kind == inspect.Latch:
		return fmt.Sprintf("count %d", *s.Value)
	case s.Value == nil:
		return "not set"
	case len(s.Holders) > 0:
		return fmt.Sprintf("%d free, %s", *s.Value, cli.Plural(len(s.Holders)+s.Omitted, "holder"))
	}
	return fmt.Sprintf("%d free", *s.Value)
}

// writeCounter writes the detail lines for the value of a semaphore or a latch.
func (s Status) writeCounter(t io.Writer) {
	switch s.Kind {
	case inspect.Latch:
		if s.Value == nil {
			fmt.Fprintf(t, "  count\t0 (open or deleted)\n")
		} else {
			fmt.Fprintf(t, "  count\t%d\n", *s.Value)
		}
	case inspect.Semaphore, inspect.Permits:
		if s.Value == nil {
			fmt.Fprintf(t, "  free\t0 (the number of permits has not been set)\n")
		} else {
			fmt.Fprintf(t, "  free\t%d\n", *s.Value)
		}
		if len(s.Holders) == 0 {
			fmt.Fprintf(t, "  holders\tunknown (Redisson does not record them)\n")
		}
	}
}

// permitExpiry describes when the holder's permits expire.
func (h Holder) permitExpiry() string {
	switch {
	case h.LeaseMS == nil:
		return "never"
	case *h.LeaseMS == 0:
		return "now (the lease has expired)"
	}
	return "in " + FormatDuration(h.LeaseMS) + " unless renewed"
}
