package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// The two semaphores: the workload, and its check.

// seatsOfEach is how many permits each semaphore has.
const seatsOfEach = 3

// A semaphore is what both kinds have in common.
type semaphore interface {
	Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
	TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (holdfast.Hold, error)
	Permits(ctx context.Context) (free, held int, err error)
	TrySetPermits(ctx context.Context, n int) (bool, error)
}

// semaphores are those that the workload wants, by name.
func (w *worker) semaphores() map[string]semaphore {
	return map[string]semaphore{"seats:0": w.client.Semaphore("seats:0"), "seats:1": w.client.PermitSemaphore("seats:1")}
}

// seats acquires some permits of a semaphore. One in ten gives up soon.
func seats(g *goroutine) {
	name := fmt.Sprintf("seats:%d", g.rng.IntN(2))
	s := g.worker.semaphores()[name]
	if g.chance(0.05) || g.holds == 0 { // whoever comes first sets their number, and nobody changes it
		if _, err := s.TrySetPermits(g.worker.ctx, seatsOfEach); err != nil {
			g.pause(10 * time.Millisecond)
			return
		}
	}
	patience := 20 * time.Second
	if g.chance(0.1) {
		patience = g.between(time.Millisecond, 30*time.Millisecond)
	}
	n := 1 + g.rng.IntN(seatsOfEach)
	e := event{Lock: name, Seats: n}
	if g.chance(0.3) {
		e.Lease, e.Own = int64(ownLease), true
	}
	h := g.ask(e, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(g.worker.ctx, patience)
		defer cancel()
		return s.Acquire(ctx, n, holdfast.WithLease(time.Duration(e.Lease)))
	})
	d := g.shape()
	if g.chance(0.01) {
		d = g.between(time.Second, g.worker.config.Watchdog+time.Second)
	}
	g.inside(h, d)
	g.pause(g.between(0, 5*time.Millisecond))
}

// sweepSeats acquires all permits of each semaphore. Those of the dead have come back by then, and there are no more than there were.
func (w *worker) sweepSeats() {
	for name, s := range w.semaphores() {
		if w.config.Failover { // the last fault may have removed it
			_, _ = s.TrySetPermits(context.Background(), seatsOfEach)
		}
		hold, err := s.TryAcquire(context.Background(), seatsOfEach, 10*time.Second, 0)
		free, held := 0, 0
		if err == nil {
			free, held, err = s.Permits(context.Background())
			err = errors.Join(err, hold.Unlock(context.Background()))
		}
		if err != nil || free+held != seatsOfEach {
			w.record.note(event{Kind: kindGhost, Worker: w.config.Name, Lock: name, What: "permits", Value: int64(free + held), Err: text(err)})
		}
	}
}

// seated finds moments in which more permits of a semaphore were trusted than it has.
func (a *analysis) seated() {
	for _, lock := range a.locksOf("seats:") {
		var inside []*tenure
		for _, t := range a.holdsOf(lock) {
			if t.trust <= t.Time {
				continue
			}
			taken, holds := t.Seats, ""
			var still []*tenure
			for _, before := range inside {
				if before.trust > t.Time {
					still = append(still, before)
					taken += before.Seats
					holds += before.Hold + ", "
				}
			}
			inside = append(still, t)
			a.figures.Seats = max(a.figures.Seats, taken)
			if taken > seatsOfEach {
				a.blame(checkOverlap, lock, t.Time, "%s%s had %d permits of %d", holds, t.Hold, taken, seatsOfEach)
			}
		}
	}
}

// holderOf is who has permits, as the hold tells it, out of how Redis has it.
func holderOf(verb, holder string) string {
	if strings.HasPrefix(verb, "semaphore.") {
		return holder
	}
	var ids []string
	for ; len(holder) >= 16; holder = holder[16:] {
		ids = append(ids, hex.EncodeToString([]byte(holder[:16])))
	}
	return strings.Join(ids, ",")
}
