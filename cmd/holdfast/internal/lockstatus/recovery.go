package lockstatus

import (
	"context"
	"fmt"
	"io"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A pause is a recovery delay or a grace period, during which a server grants no new locks.
type pause struct {
	LeftMS *int64 `json:"left_ms"` // nil if a delay cannot start, because replicas are missing
}

// AddPauses sets RecoveryDelay and FailoverGrace where they explain why something free is
// not granted.
func AddPauses(ctx context.Context, reader *inspect.Reader, statuses []Status) {
	var free []*Status
	var names []string
	for i := range statuses {
		if s := &statuses[i]; s.couldBeGranted() {
			free, names = append(free, s), append(names, s.Name)
		}
	}
	for i, recovery := range reader.Recoveries(ctx, names...) {
		if recovery.Grace > 0 && free[i].Kind != inspect.RateLimiter { // which ignores the period
			free[i].FailoverGrace = &pause{milliseconds(recovery.Grace)}
		}
		switch {
		case recovery.Blocked:
			free[i].RecoveryDelay = &pause{}
		case recovery.Left > 0:
			free[i].RecoveryDelay = &pause{milliseconds(recovery.Left)}
		}
	}
}

// couldBeGranted reports whether this is a free lock, or a semaphore or rate limiter with
// free permits. A semaphore that a server has lost is not set, and a client may be about to
// create it.
func (s Status) couldBeGranted() bool {
	switch s.Kind {
	case inspect.Semaphore, inspect.Permits:
		return s.Value == nil || *s.Value > 0
	case inspect.RateLimiter:
		return !s.IsDamaged() && (s.Value == nil || *s.Value > 0)
	case inspect.Free, inspect.Fair:
		return len(s.Holders) == 0
	}
	return false
}

// pauseName names the pause that keeps s from being granted, or returns "". The grace
// period takes precedence, because clients observe it by default.
func (s Status) pauseName() string {
	switch {
	case s.FailoverGrace != nil:
		return "failover grace period"
	case s.RecoveryDelay != nil:
		return "recovery delay"
	}
	return ""
}

// writePauses writes the lines for the grace period and the delay to a tabwriter.
func (s Status) writePauses(t io.Writer) {
	if s.FailoverGrace != nil {
		fmt.Fprintf(t, "  grace\tends in %s; it follows a restart, failover or flush\n", FormatDuration(s.FailoverGrace.LeftMS))
	}
	switch d := s.RecoveryDelay; {
	case d == nil:
		return
	case d.LeftMS == nil:
		fmt.Fprint(t, "  delay\tcannot start, because too few replicas are online\n")
	default:
		fmt.Fprintf(t, "  delay\tends in %s\n", FormatDuration(d.LeftMS))
	}
	fmt.Fprint(t, "\tonly clients with WithRecoveryDelay or --recovery-delay wait for it\n")
}
