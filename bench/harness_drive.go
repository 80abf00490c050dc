package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// An operation is the unit of work that one caller repeats, such as a lock and an unlock.
type operation = func(context.Context) error

// A driveResult counts the operations of the callers in one call of drive.
type driveResult struct {
	counted []int64 // by caller, within the measured window
	window  time.Duration
	total   int64 // of all callers, including the warm-up and the shutdown
	failed  int64 // operations that returned an error
	stuck   int   // callers that had to be canceled after stopTimeout
	err     error // the first error
}

// perSecond returns the throughput of all callers together.
func (r driveResult) perSecond() float64 {
	var sum int64
	for _, n := range r.counted {
		sum += n
	}
	return float64(sum) / r.window.Seconds()
}

// problem returns an error if a caller got stuck or an operation failed.
func (r driveResult) problem() error {
	switch {
	case r.stuck > 0:
		return fmt.Errorf("%d of %d callers were stuck: still not done %v after the end", r.stuck, len(r.counted), stopTimeout)
	case r.failed > 0:
		return fmt.Errorf("%d operations failed, the first with: %w", r.failed, r.err)
	}
	return nil
}

// stopTimeout is how long callers may take to finish their last operation.
const stopTimeout = 5 * time.Second

// drive runs each caller's operation in a loop, all concurrently. It counts operations
// during one window. The window starts after a warm-up and ends while all callers are
// still running, so that it includes neither connecting nor the shutdown.
func (b *bench) drive(ctx context.Context, callers []operation) driveResult {
	return driveFor(ctx, callers, b.settings.Window/4, b.settings.Window)
}

// driveFor is like drive, with the given warm-up and window.
func driveFor(ctx context.Context, callers []operation, warmUp, window time.Duration) driveResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		stop          atomic.Bool
		failed, stuck atomic.Int64
		once          sync.Once
		first         error
		wait          sync.WaitGroup
	)
	counts := make([]paddedCount, len(callers))
	for i, work := range callers {
		wait.Go(func() {
			for !stop.Load() {
				err := work(ctx)
				if err == nil {
					counts[i].n.Add(1)
					continue
				}
				once.Do(func() { first = err })
				if ctx.Err() != nil {
					stuck.Add(1)
					return
				}
				failed.Add(1)
				time.Sleep(time.Millisecond) // avoids a busy loop of errors
			}
		})
	}

	time.Sleep(warmUp)
	before, start := snapshot(counts), time.Now()
	time.Sleep(window)
	after, end := snapshot(counts), time.Now()

	stop.Store(true)
	late := time.AfterFunc(stopTimeout, cancel)
	wait.Wait()
	late.Stop()

	r := driveResult{window: end.Sub(start), failed: failed.Load(), stuck: int(stuck.Load()), err: first}
	for i := range counts {
		r.counted = append(r.counted, after[i]-before[i])
		r.total += counts[i].n.Load()
	}
	return r
}

// A paddedCount fills a cache line, to prevent false sharing between callers.
type paddedCount struct {
	n atomic.Int64
	_ [56]byte
}

func snapshot(counts []paddedCount) []int64 {
	seen := make([]int64, len(counts))
	for i := range counts {
		seen[i] = counts[i].n.Load()
	}
	return seen
}
