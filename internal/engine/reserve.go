package engine

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// reserve is [holding.Owner.Reserve] for a reentry. It records whether the call had to wait.
func (a *acquisition) reserve(ctx context.Context, o *holding.Owner) error {
	if o.TryReserve() == nil {
		return nil
	}
	a.waitedForOwner.Store(true)
	return o.Reserve(ctx, a.backend.Closed)
}

// An ownerBusyError replaces the text of ErrNoReply for a reentry that spent some or all of
// its wait behind other commands of its owner. Redis may well be healthy.
type ownerBusyError struct{}

func (ownerBusyError) Error() string {
	return "holdfast: timed out after waiting for other calls of the same hold, which take turns in Redis"
}

func (ownerBusyError) Unwrap() error { return backend.ErrNoReply }
