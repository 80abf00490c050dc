package adapters

import (
	"context"

	"github.com/caddyserver/certmagic"

	"github.com/holdfast-go/holdfast"
)

// Certificates is a certmagic.Storage whose locks are kept in Redis, wherever the certificates are.
type Certificates struct {
	certmagic.Storage
	Locks *holdfast.NamedLocks
}

// Lock waits for the lock of that name.
func (c Certificates) Lock(ctx context.Context, name string) error {
	return c.Locks.Lock(ctx, "lock:"+name)
}

// TryLock makes one attempt.
func (c Certificates) TryLock(ctx context.Context, name string) (bool, error) {
	return c.Locks.TryLock(ctx, "lock:"+name)
}

// Unlock ends a Lock or TryLock that was successful.
func (c Certificates) Unlock(ctx context.Context, name string) error {
	return c.Locks.Unlock(ctx, "lock:"+name)
}
