package adapters

import (
	"context"
	"database/sql"

	"github.com/holdfast-go/holdfast"
)

// Goose is a lock.Locker for goose.WithLocker.
//
// Call the provider with context.WithoutCancel, as in
// provider.Up(context.WithoutCancel(ctx)). goose unlocks after a canceled commit, which can
// still take effect while the next process applies the same migration.
type Goose struct {
	Locks *holdfast.NamedLocks
	Name  string // one lock name per database, such as "lock:migrations"
}

// Lock waits until no other process is migrating or ctx is done.
func (g Goose) Lock(ctx context.Context, _ *sql.DB) error { return g.Locks.Lock(ctx, g.Name) }

// Unlock releases the lock acquired by Lock.
func (g Goose) Unlock(ctx context.Context, _ *sql.DB) error { return g.Locks.Unlock(ctx, g.Name) }
