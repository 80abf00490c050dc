package ratelimiter

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// writes returns the number of changes that Redis would persist and replicate.
func writes(z *fixture.Env) int {
	z.Helper()
	info, err := z.Server.Do(z.Ctx(), "INFO", "persistence").Text()
	z.WantError("INFO", err, nil)
	n, err := strconv.Atoi(regexp.MustCompile(`rdb_changes_since_last_save:(\d+)`).FindStringSubmatch(info)[1])
	z.WantError("the number of changes", err, nil)
	return n
}

// The refusals still keep the limiter from expiring.
func TestRefusalsRarelyWrite(t *testing.T) {
	for variant, c := range map[string]struct {
		options []holdfast.LockOption
		writes  int
	}{
		"permanent":   {},
		"idle expiry": {[]holdfast.LockOption{holdfast.WithIdleExpiry(time.Hour), holdfast.WithRateUpdate()}, 4 * 10},
	} {
		t.Run(variant, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				l := z.DirectClient().RateLimiter(name, 60, time.Hour, c.options...)
				mustAcquire(z, l, 60)
				before := writes(z)
				for range 100 {
					time.Sleep(35 * time.Second)
					z.WantError("TryAcquire", l.TryAcquire(z.Context(), 1, 0), holdfast.ErrNotAcquired)
				}
				if got := writes(z) - before; got > c.writes {
					z.Errorf("got %d writes for 100 refusals, want at most %d", got, c.writes)
				}
				if time.Sleep(53 * time.Minute); !z.Exists(name) {
					z.Error("got no limiter after nine tenths of the idle time, want it to exist")
				}
			})
		})
	}
}

// Each client has one waiting caller, so its turn is as many intervals away as there are
// clients.
func TestRequestsPerGrantDoNotGrowWithTheNumberOfClients(t *testing.T) {
	for _, c := range []struct {
		clients, rate int
		interval      time.Duration
	}{
		{6, 1, 20 * time.Millisecond}, {40, 1, 20 * time.Millisecond}, {200, 1, 20 * time.Millisecond},
		{6, 50, time.Second}, {200, 50, time.Second},
	} {
		t.Run(fmt.Sprintf("%d clients, %d per %v", c.clients, c.rate, c.interval), func(t *testing.T) {
			if c.clients > 40 {
				redistest.Long(t)
			}
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				load, round := newLoad(z), max(time.Duration(c.clients)*20*time.Millisecond, c.interval)
				for _, client := range z.Clients(c.clients) {
					load.saturate("", client.RateLimiter(name, c.rate, c.interval), 1, 1)
				}
				time.Sleep(round + time.Second/2)
				from, before := time.Since(load.began), z.CommandCount("evalsha")
				time.Sleep(4 * round)
				requests, grants := float64(z.CommandCount("evalsha")-before), float64(load.permits("", from, from+4*round))
				used := grants / (50 * 4 * round.Seconds())
				z.Logf("%.1f requests per grant, %.0f%% of the allowance", requests/grants, 100*used)
				if requests > 4*grants || used < 0.9 {
					z.Errorf("got %v requests for %v grants, %.0f%% of the allowance, want at most 4 each and 90%%", requests, grants, 100*used)
				}
			})
		})
	}
}
