package progress

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// drawLimiterScenario returns the scenario of a seed. Its calls request one permit. That is
// like holding a permit of a semaphore for one interval, so holders is the rate and hold the
// interval.
func drawLimiterScenario(seed uint64) scenario {
	d := newDice(seed, 2)
	s := scenario{
		kind: kind{name: "rate limiter", limits: true}, sizes: 1, holders: int(d.between(1, 30)), clients: int(d.between(1, 33)),
		roundTrip: d.duration(100*time.Microsecond, 10*time.Millisecond),
		load:      d.between(0.5, 20), deadline: d.oneIn(2), lease: time.Minute,
	}
	s.hold = d.duration(10*max(s.roundTrip, 2*time.Millisecond), 2*time.Second).Round(time.Millisecond)
	if d.oneIn(2) {
		s.stall = d.duration(100*time.Millisecond, 2*time.Second)
		for s.stall+recovery > callBudget*s.gap() {
			s.hold *= 2
		}
	}
	s.wait = d.duration(5*s.overhead(), 5*s.hold+40*s.interval())
	// Permits return in bursts, so a measurement needs several intervals.
	s.turns = max(60, 6*s.holders, min(15*s.clients, int(callBudget/s.load)))
	return s
}

// Each seed draws a rate, its clients, their distance from Redis and a load. To repeat one:
//
//	go test ./tests/progress -v -seeds 1000 -run 'RateLimiters/^47$'
func TestRateLimitersKeepServingUnderAnyLoad(t *testing.T) {
	t.Parallel()
	selected := []uint64{1, 2, 3}
	if *seeds > 0 {
		selected = nil
		for seed := range (*seeds + 3) / 4 {
			selected = append(selected, seed+1)
		}
	}
	for _, seed := range selected {
		redistest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) {
			s := drawLimiterScenario(seed)
			t.Log(s)
			r := play(t, s, seed)
			r.checkRate()
			r.checkThroughput()
			r.checkRefusals()
			r.checkShares("client", func(c *call) int { return c.client })
			r.checkRequests()
		})
	}
}

func (r *run) takePermit(ctx context.Context, c *call) error {
	limiter := r.fleet[c.client][0].RateLimiter("payments", r.holders, r.hold)
	if r.deadline {
		return limiter.Acquire(ctx, 1)
	}
	return limiter.TryAcquire(ctx, 1, r.wait)
}

// checkRate requires that no interval has more grants than the rate. A reply can be up to a
// round trip slower than another, or be delayed by the stall.
func (r *run) checkRate() {
	served := r.served()
	for i, c := range served[min(r.holders, len(served)):] {
		first := served[i]
		if took := c.waited.to - first.waited.to; took < r.hold-r.roundTrip && first.waited.within(r.stalled).length() <= 0 {
			r.Errorf("limit: got %d grants within %v from %v, want %v", r.holders+1, took, first.waited.to, r.hold)
			return
		}
	}
}

// checkRefusals requires that a call returns by the end of its wait, and that it fails only
// with a RateLimitError unless Redis is unresponsive.
func (r *run) checkRefusals() {
	const replyLimit = 100 * time.Millisecond // see TryAcquire
	disturbed := period{r.stalled.from, r.stalled.to + recovery}
	for _, c := range r.calls {
		var refusal *holdfast.RateLimitError
		switch took := c.waited.length(); {
		case took > max(r.wait+replyLimit, firstAttemptLimit):
			r.Errorf("bounds: a call at %v: got %v after %v, want it to keep its wait", c.waited.from, c.err, took)
			return
		case c.err == nil, errors.As(c.err, &refusal) && refusal.RetryAfter > 0:
		case errors.Is(c.err, holdfast.ErrUnavailable) && r.stall > 0 && c.waited.within(disturbed).length() >= 0:
		default:
			r.Errorf("error: a call at %v: got %v, want a RateLimitError", c.waited.from, c.err)
			return
		}
	}
}
