package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

// readLocks returns the status of the named locks. With an inspect.PartialError, some are
// missing.
func (conn *redisConn) readLocks(ctx context.Context, names ...string) ([]lockstatus.Status, error) {
	locks, partial := conn.reader.LocksWithValues(ctx, names...)
	err := inspect.IgnorePartial(partial)
	if err == nil {
		err = conn.reader.Count(ctx, locks)
	}
	if err != nil || len(locks) == 0 {
		return nil, cmp.Or(err, partial)
	}
	statuses, err := conn.readStatuses(ctx, locks, true)
	return statuses, cmp.Or(err, partial)
}

// readStatuses calls lockstatus.Read, which prints its warnings to stderr.
func (conn *redisConn) readStatuses(ctx context.Context, locks []inspect.Lock, withWaiters bool) ([]lockstatus.Status, error) {
	return lockstatus.Read(ctx, conn.reader, locks, withWaiters, conn.stderr)
}

// awaitDeadlocks marks the deadlocks of these locks, and waits for their confirmation if
// there are candidates. It fails only if it is interrupted, because the locks are worth
// printing anyway.
func (conn *redisConn) awaitDeadlocks(ctx context.Context, statuses []lockstatus.Status) error {
	names := lockstatus.DeadlockSuspects(statuses)
	if len(names) == 0 {
		return nil
	}
	found, err := conn.reader.Deadlocks(ctx, names...)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case err != nil:
		conn.warn("deadlocks may be missing: %s", cli.ErrorText(err))
	default:
		conn.warnOfUnconfirmed(found.Unconfirmed)
	}
	lockstatus.MarkDeadlocks(statuses, found.Confirmed)
	return nil
}

// warnOfUnconfirmed reports cycles that may or may not be deadlocks.
func (o *options) warnOfUnconfirmed(cycles []inspect.Deadlock) {
	for _, d := range cycles[:min(len(cycles), lockstatus.FewCycles)] {
		o.warn("a possible deadlock of %s on %s is unconfirmed; one of its processes may be paused, cut off or dead",
			cli.Plural(len(d.Calls), "call"), lockstatus.Name(d.Calls[0].Holds))
	}
	if len(cycles) > lockstatus.FewCycles {
		o.warn("%d more are unconfirmed", len(cycles)-lockstatus.FewCycles)
	}
}
