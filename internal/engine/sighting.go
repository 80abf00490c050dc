package engine

import (
	"context"
	"time"
)

// A Sighting identifies the hold that a lock had when it was read, by its owner or by the
// end of its lease. In the second case, a renewal looks like a new hold. The zero value
// stands for a free lock.
type Sighting struct {
	Held  bool
	Owner string

	earliest, latest time.Time // the bounds for the end of the lease, or zero
}

// SightLease identifies the lock's hold by the end of its lease. It returns the errors of
// [Lock.RemainingTTL].
func (l *Lock) SightLease(ctx context.Context) (Sighting, error) {
	sent := time.Now()
	ttl, err := l.RemainingTTL(ctx)
	s := Sighting{Held: err == nil}
	if ttl > 0 {
		s.earliest, s.latest = sent.Add(ttl), time.Now().Add(ttl)
	}
	return s, err
}

// HasLease reports whether s has the end of a lease.
func (s Sighting) HasLease() bool { return !s.earliest.IsZero() }

// Matches reports whether s and other may show the same hold. Their leases may end up to
// tolerance apart, because Redis rounds a TTL to milliseconds.
func (s Sighting) Matches(other Sighting, tolerance time.Duration) bool {
	return s.Held == other.Held && s.Owner == other.Owner &&
		!s.earliest.After(other.latest.Add(tolerance)) && !other.earliest.After(s.latest.Add(tolerance))
}
