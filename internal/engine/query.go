package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lockvalue"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// execOne is execBatch for a single idempotent operation. Any error is in the reply.
func (l *Lock) execOne(ctx context.Context, op func(publish string) script.Op) script.Reply {
	replies, err := l.execBatch(ctx, func(publish string) []script.Op { return []script.Op{op(publish)} }, true)
	if err != nil {
		return script.Reply{Err: err}
	}
	return replies[0]
}

// execBatch is [backend.Backend.ExecWithRetries] for a lock that may be misconfigured.
func (l *Lock) execBatch(
	ctx context.Context, ops func(publish string) []script.Op, idempotent bool,
) ([]script.Reply, error) {
	if l.err != nil {
		return nil, l.err
	}
	return l.engine.ExecWithRetries(ctx, ops, idempotent)
}

// ExecAtMostOnce runs an operation with [backend.Backend.ExecAtMostOnce], and passes it
// the key of a new receipt. It returns the two integers of the reply, or nil if the
// operation succeeded but could not notify waiters, which it logs. opName names the
// operation in errors.
func ExecAtMostOnce(
	ctx context.Context, l *Lock, opName string, retryInBackground bool, op func(key, publish, receipt string) script.Op,
) (v []int64, err error) {
	if err = l.err; err == nil {
		r := &l.resource
		receipt := keys.Receipt(r.Key, r.NewOwner(0).ID)
		v, err = r.ExecAtMostOnce(ctx, retryInBackground,
			func(publish string) script.Op { return op(r.Key, publish, receipt) }, l.parseResult)
	}
	if err != nil {
		return nil, &locking.LockError{Op: opName, Name: l.Name(), Err: err}
	}
	return v, nil
}

// parseResult returns the two integers of a reply. If the operation succeeded but could
// not notify waiters, it logs a warning and returns nil, nil.
func (l *Lock) parseResult(reply script.Reply) ([]int64, error) {
	if l.resource.LogIfPublishFailed(reply) {
		return nil, nil
	}
	return reply.Ints(2)
}

// OwnerFromContext returns the owner of this lock that ctx carries, or nil.
func OwnerFromContext(ctx context.Context, l *Lock) *holding.Owner {
	if ctx == nil {
		return nil
	}
	o, _ := ctx.Value(l.resource.ContextKey).(*holding.Owner)
	return o
}

// Query runs a read-only operation and returns the two integers of its reply. opName
// names the operation in errors.
func Query(ctx context.Context, l *Lock, opName string, op func(key string) script.Op) ([]int64, error) {
	return query(ctx, l, opName, op, func(reply script.Reply) ([]int64, error) { return reply.Ints(2) })
}

// query is Query for any form of reply. parse must return the reply's error, if any.
func query[T any](
	ctx context.Context, l *Lock, opName string, op func(key string) script.Op, parse func(script.Reply) (T, error),
) (T, error) {
	result, err := parse(l.execOne(ctx, func(string) script.Op { return op(l.resource.Key) }))
	if err != nil {
		err = &locking.LockError{Op: opName, Name: l.Name(), Err: err}
	}
	return result, err
}

// HolderOf returns the holder of an exclusive lock, or ErrNotHeld if the lock is free.
func HolderOf(ctx context.Context, l *Lock) (lockvalue.Holder, error) {
	read := func(key string) script.Op { return lockvalue.Read(key, lockvalue.Holder{}) }
	return query(ctx, l, "look at", read, func(reply script.Reply) (lockvalue.Holder, error) {
		holder, _, err := lockvalue.DecodeRead(reply, lockvalue.Holder{})
		if err == nil && holder.Owner == "" {
			err = locking.ErrNotHeld
		}
		return holder, err
	})
}

// OwnerOf returns the ID of the lock's owner, or ErrNotHeld if the lock is free.
func OwnerOf(ctx context.Context, l *Lock) (owner string, err error) {
	return query(ctx, l, "look at", func(key string) script.Op { return l.lockDriver.Holder(key) }, parseHolder)
}

// parseHolder parses the reply to LockDriver.Holder. It returns ErrNotHeld if the lock is
// free.
func parseHolder(reply script.Reply) (owner string, err error) {
	v, err := reply.Ints(1)
	switch {
	case script.IsPermissionDenied(err):
		return "", fmt.Errorf("%w; reading a lock's owner requires the ACL permission for HKEYS", err)
	case err != nil:
		return "", err
	case v[0] != holding.StatusOK:
		return "", locking.ErrNotHeld
	case len(reply.Values) > 1:
		owner, _ = reply.Values[1].(string)
	}
	return owner, nil
}

// An inspection is the state of a lock in Redis.
type inspection struct {
	held  bool
	ttl   time.Duration // negative if the key has no TTL
	count int           // hold count of the owner that ctx carries
}

// inspect queries the state of the lock and of the owner that ctx carries. opName names
// the operation in errors.
func (l *Lock) inspect(ctx context.Context, opName string) (inspection, error) {
	o, owner := OwnerFromContext(ctx, l), ""
	// An owner that has ended or has no holds does not hold the lock, even if its release
	// has not reached Redis yet.
	if o != nil && o.EndCause() == nil && o.Count() > 0 {
		owner = o.ID
	}
	v, err := Query(ctx, l, opName, func(key string) script.Op { return l.lockDriver.Inspect(key, owner) })
	if err != nil {
		return inspection{}, err
	}
	i := inspection{held: v[0] != -2, ttl: time.Duration(v[0]) * time.Millisecond}
	if owner != "" && v[1] > 0 {
		// Use the local count. The count in Redis can be off during a rollback.
		i.count = o.Count()
	}
	return i, nil
}

// IsLocked reports whether any owner holds the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) {
	i, err := l.inspect(ctx, "look at")
	return i.held, err
}

// IsHeld reports whether the owner that ctx carries holds the lock.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) {
	count, err := l.HoldCount(ctx)
	return count > 0, err
}

// HoldCount returns how many holds of the owner that ctx carries are not unlocked yet.
func (l *Lock) HoldCount(ctx context.Context) (int, error) {
	i, err := l.inspect(ctx, "count holds of")
	return i.count, err
}

// RemainingTTL returns how long Redis keeps the lock unless it is renewed. It returns
// ErrNotHeld if the lock is free, and 0 if the key has no TTL.
func (l *Lock) RemainingTTL(ctx context.Context) (time.Duration, error) {
	i, err := l.inspect(ctx, "look at")
	if err != nil {
		return 0, err
	}
	if !i.held {
		return 0, &locking.LockError{Op: "look at", Name: l.Name(), Err: locking.ErrNotHeld}
	}
	return max(i.ttl, 0), nil
}
