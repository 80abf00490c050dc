package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// migrationWatcher returns a hook that reports each time that Redis refuses a command
// because its slot is migrating.
func migrationWatcher(refused chan<- struct{}) redis.Hook {
	return redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		err := next(ctx, cmd)
		if redis.HasErrorPrefix(err, "TRYAGAIN") {
			select {
			case refused <- struct{}{}:
			default:
			}
		}
		return err
	}}
}

// The limiter's configuration has migrated, but its counter and log have not, so each node
// sees a part of it. Neither may take that for a new or unused limiter. The callers that
// arrive meanwhile wait, and afterwards get exactly the permits that were left.
//
// Each caller has its own client. The callers of one client share a request, whose delayed
// duplicate uses up further permits if more callers have joined since it was sent.
func TestARateLimiterKeepsItsLimitAndWaitersWhileItsSlotMigrates(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	const name, rate, used = "payments", 4, 2
	limiter := z.Client.RateLimiter(name, rate, time.Hour)
	z.WantError("Acquire", limiter.Acquire(z.Ctx(), used), nil)
	from, to := ownerAndOther(z, name)
	slot := keys.Slot(name)
	z.WantError("BeginMove", errors.Join(z.Nodes.BeginMove(z.Ctx(), slot, from, to), z.Nodes.MoveKeys(z.Ctx(), from, to, name)), nil)

	results, ctx := make(chan error, rate), z.Ctx()
	for range rate {
		rdb, refused := z.Nodes.Client(t), make(chan struct{}, 1)
		rdb.AddHook(migrationWatcher(refused))
		l := z.NewClient(rdb).RateLimiter(name, rate, time.Hour)
		go func() { results <- l.Acquire(ctx, 1) }() // ends with ctx at the latest
		z.Await(fixture.Timeout, "the migration delays a request", refused)
	}
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)

	granted := 0
	for range rate {
		if err := redistest.Await(t, fixture.Timeout, "Acquire returns", results); err == nil {
			granted++
		} else {
			z.WantError("Acquire beyond the rate", err, holdfast.ErrNotAcquired)
		}
	}
	if granted != rate-used {
		t.Errorf("got %d grants, want %d", granted, rate-used)
	}
}
