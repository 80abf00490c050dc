package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A limiterLoad is the work of one client's callers, which each request one permit after
// another. The JVM runs the same work in LimiterLoad.java.
type limiterLoad struct {
	Callers  int           `json:"callers"`
	Names    int           `json:"names"` // the callers are spread evenly over them
	Rate     int           `json:"rate"`
	Interval time.Duration `json:"interval"`
	Outcome  callOutcome   `json:"outcome"`

	// If CallsEach is positive, each caller stops after that many calls. Otherwise they
	// all stop after the warm-up and the window.
	CallsEach int           `json:"callsEach"`
	WarmUp    time.Duration `json:"warmUp"`
	Window    time.Duration `json:"window"`
}

// A callOutcome is how every call of a load must end. Any other end is a failure.
type callOutcome string

const (
	granted callOutcome = "granted" // without waiting
	refused callOutcome = "refused" // without waiting
	awaited callOutcome = "awaited" // granted after any wait
)

// A limiterResult is what the callers of a load achieved.
type limiterResult struct {
	PerSecond float64         // calls, within the window
	Total     int64           // calls, including the warm-up and the shutdown
	Grants    []time.Duration // when each awaited call returned, from the start, unsorted
}

// A limiterClient is one client of a Go library, with its connections.
type limiterClient struct {
	named func(name string) rateLimiter
	close func() error
}

// A rateLimiter is one caller's handle of one limiter. Each call requests one permit.
type rateLimiter interface {
	try(ctx context.Context) (bool, error)
	wait(ctx context.Context) error
}

func openHoldfastLimiter(addr string, load limiterLoad) (limiterClient, error) {
	l, err := openHoldfast(addr, lease)
	if err != nil {
		return limiterClient{}, err
	}
	named := func(name string) rateLimiter {
		return holdfastLimiter{l.(*holdfastLocker).client.RateLimiter(name, load.Rate, load.Interval)}
	}
	return limiterClient{named: named, close: l.Close}, nil
}

type holdfastLimiter struct{ limiter *holdfast.RateLimiter }

func (l holdfastLimiter) try(ctx context.Context) (bool, error) {
	err := l.limiter.TryAcquire(ctx, 1, 0)
	if errors.Is(err, holdfast.ErrNotAcquired) {
		return false, nil
	}
	return err == nil, err
}

func (l holdfastLimiter) wait(ctx context.Context) error { return l.limiter.Acquire(ctx, 1) }

// runLoad runs a load with p's library. For Redisson, call warmUpLimiter first.
func (b *bench) runLoad(ctx context.Context, p peer, addr string, load limiterLoad) (_ limiterResult, err error) {
	if isRedisson(p) {
		return b.runJVMLoad(addr, load)
	}
	client, err := p.openLimiter(addr, load)
	if err != nil {
		return limiterResult{}, err
	}
	defer func() { err = errors.Join(err, client.close()) }()

	start := time.Now()
	work, grants := make([]operation, load.Callers), make([][]time.Duration, load.Callers)
	for i := range work {
		l := client.named(fmt.Sprint("limiter:", i%load.Names))
		work[i] = func(ctx context.Context) error {
			if load.Outcome == awaited {
				err := l.wait(ctx)
				if err == nil {
					grants[i] = append(grants[i], time.Since(start))
				}
				return err
			}
			ok, err := l.try(ctx)
			if err == nil && ok != (load.Outcome == granted) {
				return fmt.Errorf("a call was not %s", load.Outcome)
			}
			return err
		}
	}
	if load.CallsEach > 0 {
		return limiterResult{Total: int64(load.Callers * load.CallsEach)}, repeat(ctx, work, load.CallsEach)
	}
	r := driveFor(ctx, work, load.WarmUp, load.Window)
	return limiterResult{PerSecond: r.perSecond(), Total: r.total, Grants: slices.Concat(grants...)}, r.problem()
}

// repeat runs each caller's operation n times, all concurrently. It returns one of the
// errors, if any.
func repeat(ctx context.Context, callers []operation, n int) error {
	errs := make([]error, len(callers))
	var wait sync.WaitGroup
	for i, work := range callers {
		wait.Go(func() {
			for done := 0; done < n && errs[i] == nil; done++ {
				errs[i] = work(ctx)
			}
		})
	}
	wait.Wait()
	return cmp.Or(errs...)
}

func (b *bench) runJVMLoad(addr string, load limiterLoad) (r limiterResult, err error) {
	client := "bench"
	if addr != b.redis.Addr() {
		client = "limiter"
		if _, err := b.jvm.call(map[string]any{"op": "open", "client": client, "defaults": true, "addresses": redisURLs(addr)}); err != nil {
			return r, err
		}
		defer func() {
			_, closeErr := b.jvm.call(map[string]any{"op": "close", "client": client})
			err = errors.Join(err, closeErr)
		}()
	}
	value, err := b.jvm.call(map[string]any{"op": "limiterLoad", "client": client, "limiterLoad": load})
	if err == nil {
		err = json.Unmarshal(value, &r)
	}
	return r, err
}

// warmUpLimiter has the JVM compile Redisson's rate limiter, once per run.
func (b *bench) warmUpLimiter(ctx context.Context) error {
	if err := b.startJVM(); err != nil || b.jvm.limited {
		return err
	}
	b.jvm.limited = true
	load := sparePermits(limiterCallers, 1)
	load.Window = 15 * b.settings.Window
	_, err := b.runJVMLoad(b.redis.Addr(), load)
	return errors.Join(err, flush(ctx, b.redis.Addr()))
}
