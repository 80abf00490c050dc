package adapters

import (
	"context"
	"database/sql"

	"github.com/holdfast-go/holdfast"
)

// Goose is a Locker of goose, for goose.WithLocker.
type Goose struct {
	Locks *holdfast.NamedLocks
	Name  string // of the lock, such as "lock:migrations": one for each database
}

// Lock waits until no other process migrates, or ctx ends.
func (g Goose) Lock(ctx context.Context, _ *sql.DB) error { return g.Locks.Lock(ctx, g.Name) }

// Unlock ends a Lock that was successful.
func (g Goose) Unlock(ctx context.Context, _ *sql.DB) error { return g.Locks.Unlock(ctx, g.Name) }
