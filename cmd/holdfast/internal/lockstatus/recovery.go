package lockstatus

import (
	"context"
	"fmt"
	"io"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A recoveryDelay is why a server grants no new locks to clients with that option.
type recoveryDelay struct {
	LeftMS *int64 `json:"left_ms"` // nil if it cannot start, because replicas are missing
}

// AddRecoveryDelays sets RecoveryDelay where it explains why something free is not granted.
func AddRecoveryDelays(ctx context.Context, reader *inspect.Reader, statuses []Status) {
	var free []*Status
	var names []string
	for i := range statuses {
		if s := &statuses[i]; s.couldBeGranted() {
			free, names = append(free, s), append(names, s.Name)
		}
	}
	for i, recovery := range reader.Recoveries(ctx, names...) {
		switch {
		case recovery.Blocked:
			free[i].RecoveryDelay = &recoveryDelay{}
		case recovery.Left > 0:
			free[i].RecoveryDelay = &recoveryDelay{milliseconds(recovery.Left)}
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

const recoveringText = "not granted during the server's recovery delay"

// writeDetail writes the lines for the delay to a tabwriter.
func (d recoveryDelay) writeDetail(t io.Writer) {
	if d.LeftMS == nil {
		fmt.Fprint(t, "  delay\tcannot start, because too few replicas are online\n")
	} else {
		fmt.Fprintf(t, "  delay\tends in %s\n", FormatDuration(d.LeftMS))
	}
	fmt.Fprint(t, "\tonly clients with WithRecoveryDelay or --recovery-delay wait for it\n")
}
