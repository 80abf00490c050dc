// Package cache fills a shared cache entry once, however many callers in however many
// processes miss it together. docs/recipes.md explains why a lock alone is not enough.
package cache

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast"
)

// ErrMiss is what a Store returns for a key that it does not have.
var ErrMiss = errors.New("cache miss")

// A Store is the cache that all processes share.
type Store interface {
	Get(ctx context.Context, key string) (string, error)
	Set(ctx context.Context, key, value string) error
}

// A Cache reads through a Store. Create one for each process, and set all exported fields.
type Cache struct {
	Client *holdfast.Client
	Store  Store
	// Load computes a missing value. It runs on a goroutine of its own, so a panic in it
	// ends the process.
	Load func(ctx context.Context, key string) (string, error)

	fills singleflight.Group
}

// Get returns the value of key, and loads it if no process has done so. If ctx is done,
// Get returns, but the fill goes on for the other callers.
func (c *Cache) Get(ctx context.Context, key string) (string, error) {
	if value, err := c.Store.Get(ctx, key); !errors.Is(err, ErrMiss) {
		return value, err
	}
	filled := c.fills.DoChan(key, func() (any, error) {
		// The fill serves every caller, so the first one must not cancel it.
		ctx, cancel := context.WithTimeout(holdfast.WithoutHolds(ctx), 30*time.Second)
		defer cancel()
		return c.fill(ctx, key)
	})
	select {
	case result := <-filled:
		return result.Val.(string), result.Err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// fill loads and stores the value, unless another process did so while this one waited.
func (c *Cache) fill(ctx context.Context, key string) (value string, err error) {
	err = c.Client.RLock("lock:cache:"+key).Do(ctx, func(ctx context.Context) (err error) {
		if value, err = c.Store.Get(ctx, key); !errors.Is(err, ErrMiss) {
			return err
		}
		if value, err = c.Load(ctx, key); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		// An interrupted write could take effect after the lock is released.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		return c.Store.Set(ctx, key, value)
	})
	return value, err
}
