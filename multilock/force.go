package multilock

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/redlock"
)

// ForceUnlock frees whatever members are held, whoever holds them, and tells whether any was. It tries all. Those that go
// together are freed in one step. If that is not all of them, it is first asked who has each, and they are freed from those alone: see
// engine.HoldersOf.
func (l *Multi) ForceUnlock(ctx context.Context) (bool, error) {
	if err := l.group.CheckConfig("force-unlock"); err != nil {
		return false, err
	}
	var asks []func() deed
	if ctx != nil {
		l.awaitProbes(ctx)
	}
	all := batches(l.order(), (*engine.Lock).CanShareCall)
	for _, batch := range all {
		if len(all)+len(l.quorums) == 1 {
			asks = append(asks, func() deed { return fromWhoever(ctx, batch) })
		} else {
			asks = append(asks, func() deed { return fromHolders(ctx, batch) })
		}
	}
	for _, q := range l.quorums {
		asks = append(asks, func() deed { return fromHoldersOfQuorum(ctx, q) })
	}
	deeds, _ := group.Parallel(asks, func(ask func() deed) (deed, error) { return ask(), nil })
	freed, errs := group.Parallel(deeds, func(d deed) (bool, error) { return d.free() })
	for _, d := range deeds {
		engine.PublishForceUnlock(d.held...)
	}
	if err := backend.JoinMemberErrors(errs, 0); err != nil {
		return slices.Contains(freed, true), &locking.LockError{Op: "force-unlock", Name: l.Name(), Err: err}
	}
	return slices.Contains(freed, true), nil
}

// A deed frees some of the members, and tells whether any was held.
type deed struct {
	held []engine.ForceTarget
	free func() (bool, error)
}

func fromWhoever(ctx context.Context, batch []*engine.Lock) deed {
	held := make([]engine.ForceTarget, len(batch))
	for i, l := range batch {
		held[i] = engine.ForceTarget{Lock: l, Whoever: true}
	}
	return from(ctx, held)
}

func fromHolders(ctx context.Context, batch []*engine.Lock) deed {
	held, err := engine.HoldersOf(ctx, batch...)
	if err != nil {
		return failed(batch[0].MemberError(err))
	}
	return from(ctx, held)
}

func fromHoldersOfQuorum(ctx context.Context, q *redlock.Lock) deed {
	holders, err := q.HoldersOf(ctx)
	if err != nil {
		return failed(q.Group().MemberError(err))
	}
	return deed{slices.Concat(slices.Collect(maps.Values(holders))...), func() (bool, error) {
		freed, err := q.ForceFrom(ctx, holders)
		return freed, q.Group().MemberError(err)
	}}
}

func from(ctx context.Context, held []engine.ForceTarget) deed {
	return deed{held, func() (bool, error) {
		freed, errs := engine.ForceUnlock(ctx, held...)
		for i, h := range held {
			errs[i] = h.Lock.MemberError(errs[i])
		}
		return slices.Contains(freed, true), errors.Join(errs...)
	}}
}

func failed(err error) deed { return deed{free: func() (bool, error) { return false, err }} }
