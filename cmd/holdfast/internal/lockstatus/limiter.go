package lockstatus

import (
	"fmt"
	"io"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A Limiter is the part of a Status that only a rate limiter has.
type Limiter struct {
	Problem string `json:"problem,omitempty"` // why it is damaged; excludes the other fields

	Rate        int64  `json:"rate,omitempty"`
	IntervalMS  int64  `json:"interval_ms,omitempty"`
	PerClient   bool   `json:"per_client,omitempty"`
	KeepAliveMS int64  `json:"keep_alive_ms,omitempty"`
	ExpiresMS   *int64 `json:"expires_ms,omitempty"`     // nil if it has no TTL
	NextMS      *int64 `json:"next_permit_ms,omitempty"` // nil if no permit is in use

	FreeAtLeast bool `json:"value_at_least,omitempty"`
	NextAtLeast bool `json:"next_permit_at_least,omitempty"`
}

func newLimiterStatus(l *inspect.Limiter) *Limiter {
	s := &Limiter{
		Problem: l.Problem, Rate: l.Rate, IntervalMS: l.Interval.Milliseconds(), PerClient: l.PerClient,
		KeepAliveMS: l.KeepAlive.Milliseconds(), FreeAtLeast: l.FreeAtLeast, NextAtLeast: l.NextAtLeast,
	}
	if l.TTL > 0 {
		s.ExpiresMS = milliseconds(l.TTL)
	}
	if l.Next > 0 {
		s.NextMS = milliseconds(l.Next)
	}
	return s
}

// quota returns the rate and the interval, which is a setting and therefore not rounded.
func (l Limiter) quota() string {
	text := fmt.Sprintf("%d per %v", l.Rate, time.Duration(l.IntervalMS)*time.Millisecond)
	if l.PerClient {
		text += " for each client"
	}
	return text
}

func atLeast(isBound bool) string {
	if isBound {
		return "at least "
	}
	return ""
}

// IsDamaged reports whether this is a rate limiter whose keys are invalid.
func (s Status) IsDamaged() bool { return s.Limiter != nil && s.Limiter.Problem != "" }

// limiterSummary returns the HOLDER column of a rate limiter.
func (s Status) limiterSummary() string {
	switch {
	case s.IsDamaged():
		return "damaged"
	case s.Value == nil:
		return s.Limiter.quota()
	}
	return fmt.Sprintf("%s%d free, %s", atLeast(s.Limiter.FreeAtLeast), *s.Value, s.Limiter.quota())
}

// writeLimiter writes the detail lines of a rate limiter to a tabwriter.
func (s Status) writeLimiter(t io.Writer) {
	l := s.Limiter
	if s.IsDamaged() {
		fmt.Fprintf(t, "  problem\t%s\n", l.Problem)
		return
	}
	fmt.Fprintf(t, "  rate\t%s\n", l.quota())
	if s.Value == nil {
		fmt.Fprint(t, "  free\tunknown (each client has its own allowance)\n")
	} else {
		fmt.Fprintf(t, "  free\t%s%d\n", atLeast(l.FreeAtLeast), *s.Value)
	}
	if l.NextMS != nil {
		fmt.Fprintf(t, "  next\tpermit returns in %s%s\n", atLeast(l.NextAtLeast), FormatDuration(l.NextMS))
	}
	if l.KeepAliveMS > 0 {
		fmt.Fprintf(t, "  keep-alive\t%v\n", time.Duration(l.KeepAliveMS)*time.Millisecond)
	}
	switch {
	case l.ExpiresMS != nil && l.KeepAliveMS > 0:
		fmt.Fprintf(t, "  expires\tin %s unless used\n", FormatDuration(l.ExpiresMS))
	case l.ExpiresMS != nil:
		fmt.Fprintf(t, "  expires\tin %s\n", FormatDuration(l.ExpiresMS))
	}
	if s.Waiters != nil {
		fmt.Fprintf(t, "  waiters\t%s%d (Redisson's are not counted)\n", atLeast(*s.Waiters >= inspect.MaxClaims), *s.Waiters)
	}
}

// PartOfLimiter completes a sentence about an auxiliary key of the named rate limiter.
func PartOfLimiter(name string) string {
	return "belongs to the rate limiter " + inspect.Quoted(name)
}
