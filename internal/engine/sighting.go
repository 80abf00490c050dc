package engine

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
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

// ErrOwnerDenied means that the ACL does not permit reading a lock's owner.
var ErrOwnerDenied = errors.New("holdfast: the ACL does not permit reading a lock's owner")

// SightOwner identifies the lock's hold by its owner. It returns the errors of [Lock.Owner],
// or ErrOwnerDenied. Waiters call it often, so after one denial the client sends no more reads.
func (l *Lock) SightOwner(ctx context.Context) (Sighting, error) {
	if l.engine.deniesOwners.Load() {
		return Sighting{}, ErrOwnerDenied
	}
	owner, err := l.Owner(ctx)
	if script.IsPermissionDenied(err) {
		l.engine.deniesOwners.Store(true)
		err = ErrOwnerDenied
	}
	return Sighting{Held: err == nil, Owner: owner}, err
}

// SightOwners is SightOwner for locks that can share a call. It returns the owners of those
// that are held exclusively.
func SightOwners(ctx context.Context, locks ...*Lock) (map[*Lock]string, error) {
	denied := &locks[0].engine.deniesOwners
	if denied.Load() {
		return nil, ErrOwnerDenied
	}
	targets, err := HoldersOf(ctx, locks...)
	owners := map[*Lock]string{}
	for _, target := range targets {
		switch {
		case !target.AnyOwner:
			owners[target.Lock] = target.Owner
		case target.Lock.resource.Sharing != holding.Shared:
			denied.Store(true)
		}
	}
	return owners, err
}

// HasLease reports whether s has the end of a lease.
func (s Sighting) HasLease() bool { return !s.earliest.IsZero() }

// Matches reports whether s and other may show the same hold. Their leases may end up to
// tolerance apart, because Redis rounds a TTL to milliseconds.
func (s Sighting) Matches(other Sighting, tolerance time.Duration) bool {
	return s.Held == other.Held && s.Owner == other.Owner &&
		!s.earliest.After(other.latest.Add(tolerance)) && !other.earliest.After(s.latest.Add(tolerance))
}
