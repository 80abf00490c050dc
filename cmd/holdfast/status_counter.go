package main

import (
	"fmt"
	"io"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// counterTitle returns what show prints after the name of a semaphore, latch or number.
func (s lockStatus) counterTitle() string {
	switch s.kind() {
	case inspect.Latch:
		return "latch"
	case inspect.Number:
		return fmt.Sprintf("integer %d: may be a semaphore or a latch without waiters", *s.Value)
	}
	return "semaphore"
}

// counterSummary returns the HOLDER column of a semaphore or a latch.
func (s lockStatus) counterSummary() string {
	switch {
	case s.kind() == inspect.Latch && s.Value == nil:
		return "open"
	case s.kind() == inspect.Latch:
		return fmt.Sprintf("count %d", *s.Value)
	case s.Value == nil:
		return "not set"
	case len(s.Holders) > 0:
		return fmt.Sprintf("%d free, %s", *s.Value, cli.Plural(len(s.Holders)+s.Omitted, "holder"))
	}
	return fmt.Sprintf("%d free", *s.Value)
}

// writeCounter writes the detail lines for the value of a semaphore or a latch.
func (s lockStatus) writeCounter(t io.Writer) {
	switch s.kind() {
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
func (h holder) permitExpiry() string {
	switch {
	case h.LeaseMS == nil:
		return "never"
	case *h.LeaseMS == 0:
		return "now (the lease has expired)"
	}
	return "in " + formatDuration(h.LeaseMS) + " unless renewed"
}

// notALockError returns an error if the key holds something that unlock and wait do not
// support, and nil otherwise.
func (s lockStatus) notALockError() error {
	if s.partOf != "" {
		return fmt.Errorf("%s is not a lock: it %s", inspect.Quoted(s.Name), partOfLimiter(s.partOf))
	}
	switch s.kind() {
	case inspect.RateLimiter:
		return fmt.Errorf("%s is a rate limiter, not a lock; its permits return after its interval", inspect.Quoted(s.Name))
	case inspect.Other, inspect.Number:
		return fmt.Errorf("%s is not a lock: its key holds something else", inspect.Quoted(s.Name))
	case inspect.Semaphore, inspect.Permits:
		return fmt.Errorf("%s is a semaphore, not a lock; its permits return when they are released or expire", inspect.Quoted(s.Name))
	case inspect.Latch:
		return fmt.Errorf("%s is a latch, not a lock; it opens when its count reaches zero", inspect.Quoted(s.Name))
	}
	return nil
}
