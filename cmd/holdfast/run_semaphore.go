package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/keys"
)

var runKinds = append(slices.Clone(lockKinds), semaphoreKind)

// checkKind rejects an unknown --kind, and flags that the kind does not support.
func (r *runner) checkKind(names int, hasPermits bool) error {
	switch {
	case !slices.Contains(runKinds, r.kind):
		return unknownKind(r.kind, runKinds)
	case r.kind != semaphoreKind && hasPermits:
		return errors.New("--permits needs --kind semaphore")
	case r.kind != semaphoreKind:
		return nil
	case hasPermits && (r.permits < 1 || r.permits > math.MaxInt32):
		return fmt.Errorf("--permits must be from 1 to %d, got %d", math.MaxInt32, r.permits)
	case names > 1:
		return fmt.Errorf("--kind semaphore takes one name, got %d", names)
	case r.quorum != "":
		return errors.New("--kind semaphore does not support --quorum")
	case r.atLeast != 0:
		return errors.New("--kind semaphore does not support --at-least")
	case r.value != "":
		return errors.New("--kind semaphore does not support --value")
	}
	return nil
}

// acquirePermit waits for one permit of a semaphore. wait is what is left of --wait.
func (r *runner) acquirePermit(ctx context.Context, name string, wait time.Duration) (holdfast.Hold, error) {
	for deadline := time.Now().Add(wait); ; {
		semaphore, err := r.semaphore(ctx, name, time.Until(deadline))
		if err != nil {
			return nil, err
		}
		hold, err := r.acquireWithin(ctx, time.Until(deadline), func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return semaphore.Acquire(ctx, 1, opts...)
		})
		if err != nil {
			return nil, err
		}
		// A slow reply can outlast the lease, so the hold is checked afterwards.
		if expired := r.extendSemaphore(ctx, name); !expired && hold.Err() == nil {
			return hold, nil
		}
		_ = hold.Unlock(context.Background()) // the job has not started, so try again
	}
}

// semaphore returns the semaphore with this name. Without --permits it must exist,
// because the library would wait indefinitely for it to be created.
func (r *runner) semaphore(ctx context.Context, name string, wait time.Duration) (*holdfast.Semaphore, error) {
	ctx, cancel := r.attemptContext(ctx, wait)
	defer cancel()
	// Permits cannot distinguish a missing semaphore from one that Java has exhausted.
	rdb := r.server.rdb
	_, err := connection.RunUntilDone(ctx, r.server.label, func() (int64, error) {
		return rdb.Get(ctx, r.prefix+name).Int64()
	})
	missing := err == redis.Nil // a failed dial through Sentinel may wrap it
	switch {
	case err != nil && !missing && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, cli.Exit(cli.ExitUnavailable, err)
	case redis.HasErrorPrefix(err, "WRONGTYPE") || errors.Is(err, strconv.ErrSyntax):
		return nil, fmt.Errorf("%s is not a semaphore: its key holds something else", inspect.Quoted(name))
	case missing && r.permits == 0:
		return nil, cli.UsageError(fmt.Errorf("semaphore %s does not exist; add --permits N to allow N concurrent jobs", inspect.Quoted(name)))
	case r.permits == 0: // the acquisition retries or reports any other error
		return r.clients[0].Semaphore(name), nil
	}
	semaphore := r.clients[0].Semaphore(name, holdfast.WithInitialPermits(r.permits))
	if err == nil {
		if free, held, err := semaphore.Permits(ctx); err == nil && free+held != r.permits {
			r.warn(`semaphore %s has %s, plus any that Redisson holds; --permits %d does not resize it, but "holdfast resize" does`,
				inspect.Quoted(name), cli.Plural(free+held, "permit"), r.permits)
		}
	}
	return semaphore, nil
}

//go:embed run_semaphore.lua
var extendSemaphoreSource string

// extendSemaphore keeps a semaphore that has a TTL from expiring during our lease, and
// reports whether it has already expired.
//
// The TTL comes from a client with WithIdleExpiry or from Redisson, perhaps only after
// the job has started. The library's holders leave it alone unless they have the option.
// Only a holder extends it, because a waiter may depend on the expiry to replace permits
// that Java never releases. It does not restart the idle time, so the semaphore may expire
// soon after a long job, and the next run needs --permits to recreate it.
//
// Errors are ignored, and no trust in the permit depends on this. If the semaphore
// expires, the next renewal reports the loss, and the permit counts until then.
func (r *runner) extendSemaphore(ctx context.Context, name string) (expired bool) {
	key := r.prefix + name
	exists, err := r.server.rdb.Eval(ctx, extendSemaphoreSource,
		[]string{key, keys.PermitHolders(key)}, 2*r.lease.Milliseconds()).Bool()
	return err == nil && !exists
}

// extendSemaphoreWhileHeld repeats extendSemaphore as often as the permit is renewed,
// until stop is called. It does nothing for a lock.
func (r *runner) extendSemaphoreWhileHeld(name string) (stop func()) {
	if r.kind != semaphoreKind {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var extending sync.WaitGroup
	extending.Go(func() {
		for ticks := time.Tick(r.lease / 3); ; {
			select {
			case <-ticks:
				r.extendSemaphore(ctx, name)
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		extending.Wait()
	}
}
