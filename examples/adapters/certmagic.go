package adapters

import (
	"context"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/holdfast-go/holdfast"
)

// Certificates wraps a certmagic.Storage and keeps its locks in Redis.
type Certificates struct {
	certmagic.Storage
	Locks *holdfast.NamedLocks
}

// Lock waits until it acquires the named lock or ctx is done.
func (c Certificates) Lock(ctx context.Context, name string) error {
	return c.Locks.Lock(ctx, "lock:"+name)
}

// TryLock makes one attempt to acquire the named lock.
func (c Certificates) TryLock(ctx context.Context, name string) (bool, error) {
	return c.Locks.TryLock(ctx, "lock:"+name)
}

// Unlock releases a lock acquired by Lock or TryLock.
func (c Certificates) Unlock(ctx context.Context, name string) error {
	return c.Locks.Unlock(ctx, "lock:"+name)
}

// writeTimeout replaces the caller's cancellation for a write. certmagic unlocks when a
// write returns, and an interrupted one could still take effect under the next holder.
const writeTimeout = time.Minute

// Store writes the key, even if ctx is canceled.
func (c Certificates) Store(ctx context.Context, key string, value []byte) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	return c.Storage.Store(ctx, key, value)
}

// Delete deletes the key, even if ctx is canceled.
func (c Certificates) Delete(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	return c.Storage.Delete(ctx, key)
}
