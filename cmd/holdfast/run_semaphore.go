package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

var runKinds = append(slices.Clone(lockKinds), semaphoreKind)

// checkKind rejects an unknown --kind, and flags that the kind does not support.
func (r *runner) checkKind(names int, hasPermits bool) error {
	switch {
	case !slices.Contains(runKinds, r.kind) && r.kind != string(inspect.Plain):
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
	}
	return nil
}

// acquirePermit waits for one permit of a semaphore. wait is what is left of --wait.
func (r *runner) acquirePermit(ctx context.Context, name string, wait time.Duration) (holdfast.Hold, error) {
	semaphore, err := r.semaphore(ctx, name)
	if err != nil {
		return nil, err
	}
	return semaphore.Acquire(ctx, 1, r.acquireOptions(wait)...)
}

// semaphore returns the semaphore with this name. Without --permits it must exist,
// because the library would wait indefinitely for it to be created.
func (r *runner) semaphore(ctx context.Context, name string) (*holdfast.Semaphore, error) {
	// Permits cannot distinguish a missing semaphore from one that Java has exhausted.
	_, err := r.server.rdb.Get(ctx, r.prefix+name).Int64()
	missing := errors.Is(err, redis.Nil)
	switch {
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
			r.warn("semaphore %s has %s, plus any that Redisson holds; --permits %d does not resize it",
				inspect.Quoted(name), cli.Plural(free+held, "permit"), r.permits)
		}
	}
	return semaphore, nil
}
