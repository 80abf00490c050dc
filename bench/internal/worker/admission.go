package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A Burst is a number of calls that start together, and each need one permit.
type Burst struct {
	Name           string // of a new semaphore
	Calls, Permits int
	Wait           time.Duration // the longest wait for a permit
	Work           time.Duration // how long an admitted call keeps its permit
}

// A BurstResult is the outcome of a Burst. Durations count from its start.
type BurstResult struct {
	Admitted, Rejected int
	Decided            time.Duration // until every call was admitted or rejected
	Total              time.Duration // until every call had returned
}

// Run makes the calls concurrently. A call runs work while it holds a permit, and
// returns nil without running it if it is rejected.
func (b Burst) Run(call func(caller int, work func()) error) (r BurstResult, first error) {
	var (
		mu      sync.Mutex
		callers sync.WaitGroup
	)
	start := time.Now()
	for i := range b.Calls {
		callers.Go(func() {
			var admitted time.Time
			err := call(i, func() {
				admitted = time.Now()
				time.Sleep(b.Work)
			})
			decided := cmp.Or(admitted, time.Now())
			mu.Lock()
			defer mu.Unlock()
			r.Decided = max(r.Decided, decided.Sub(start))
			switch {
			case err != nil:
				first = cmp.Or(first, fmt.Errorf("call %d: %w", i, err))
			case admitted.IsZero():
				r.Rejected++
			default:
				r.Admitted++
			}
		})
	}
	callers.Wait()
	r.Total = time.Since(start)
	return r, first
}

// Admit runs a burst on a semaphore of the client that OpenHoldfast created.
func (w *Worker) Admit(b Burst, r *BurstResult) (err error) {
	ctx, semaphore := context.Background(), w.client.Semaphore(b.Name)
	if _, err := semaphore.TrySetPermits(ctx, b.Permits); err != nil {
		return err
	}
	*r, err = b.Run(func(_ int, work func()) error {
		err := semaphore.Do(ctx, 1, func(context.Context) error {
			work()
			return nil
		}, holdfast.WithWait(b.Wait))
		if errors.Is(err, holdfast.ErrNotAcquired) {
			return nil
		}
		return err
	})
	return err
}
