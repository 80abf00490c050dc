package adapters

import (
	"context"
	"time"

	"github.com/golang-migrate/migrate/v4/database"

	"github.com/holdfast-go/holdfast"
)

// Migrations wraps a golang-migrate database.Driver and keeps its lock in Redis.
type Migrations struct {
	database.Driver
	Locks *holdfast.NamedLocks
	Name  string // one lock name per database, such as "lock:migrations"
}

// Lock waits for less than migrate.DefaultLockTimeout (15 seconds), because
// golang-migrate never releases a lock acquired after that timeout. If migrations can
// take longer, raise both Migrate.LockTimeout and this wait, or waiting instances fail.
func (m Migrations) Lock() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return m.Locks.Lock(ctx, m.Name)
}

// Unlock releases the lock acquired by Lock.
func (m Migrations) Unlock() error { return m.Locks.Unlock(context.Background(), m.Name) }
