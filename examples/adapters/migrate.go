package adapters

import (
	"context"
	"time"

	"github.com/golang-migrate/migrate/v4/database"

	"github.com/holdfast-go/holdfast"
)

// Migrations is a driver of golang-migrate that has its lock in Redis.
type Migrations struct {
	database.Driver
	Locks *holdfast.NamedLocks
	Name  string // of the lock, such as "lock:migrations": one for each database
}

// Lock waits for less than migrate.DefaultLockTimeout, 15 seconds. After that nobody would unlock what it gets. Where migrations may take
// longer, raise LockTimeout of the Migrate and this wait together, or the others fail meanwhile.
func (m Migrations) Lock() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return m.Locks.Lock(ctx, m.Name)
}

// Unlock ends a Lock that was successful.
func (m Migrations) Unlock() error { return m.Locks.Unlock(context.Background(), m.Name) }
