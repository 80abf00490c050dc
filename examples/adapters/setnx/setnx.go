// Package setnx shows how a running service moves to holdfast from redsync, redislock or
// another lock that is based on SET NX. docs/recipes.md has the steps.
package setnx

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A LockFunc acquires a lock, calls work and releases the lock.
type LockFunc func(ctx context.Context, work func(context.Context) error) error

// WithBothLocks calls work under the new lock and the old one, so it excludes processes
// that take either. The two must have different keys. The old lock is acquired last, so
// that its TTL does not run during the wait for the new one.
func WithBothLocks(ctx context.Context, lock holdfast.Lock, withOldLock LockFunc, work func(context.Context) error) error {
	return lock.Do(ctx, func(ctx context.Context) error {
		return withOldLock(ctx, work) // your existing code, with the old name
	}, holdfast.WithWait(5*time.Second))
}
