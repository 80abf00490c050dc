package upgrade

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	shared "github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Each version replaces the rate of the other's constructor, but not that of its SetRate.
// The worker's rate is 2.
func TestThePreviousReleaseSharesTheRateOfAConstructor(t *testing.T) {
	t.Parallel()
	z := &shared.Env{T: t, Server: redistest.Start(t)}
	old, c := start(t, previousWorker.path(t), z.Server.Addr()), z.DirectClient()
	try := func(rate int, want error) {
		t.Helper()
		z.WantError("TryAcquire", c.RateLimiter("api", rate, time.Hour).TryAcquire(z.Ctx(), 1, 0), want)
	}
	old.do("1 lock rate api", "done")
	try(1, holdfast.ErrNotAcquired)
	try(9, nil)
	old.do("2 lock rate api", "not acquired")
	try(9, nil)
	old.do("3 lock set-rate-of-3 api", "done")
	try(9, holdfast.ErrNotAcquired)
	z.WantError("SetRate", c.RateLimiter("api", 9, time.Hour).SetRate(z.Ctx(), 4, time.Hour), nil)
	old.do("4 lock rate api", "done")
}

func TestTheOldCLIListsANewRateLimiterOnce(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	z := &shared.Env{T: t, Server: redistest.Start(t)}
	for _, interval := range []time.Duration{2 * time.Hour, time.Hour} {
		z.WantError("Acquire", z.DirectClient().RateLimiter("api", 5, interval).Acquire(z.Ctx(), 1), nil)
	}
	out, err := exec.Command(previousCLI.path(t), "ls", "--redis", z.Server.Addr()).CombinedOutput()
	if err != nil || strings.Count(string(out), "api") != 1 {
		t.Errorf("ls: got %s (%v), want one line for the limiter", out, err)
	}
}
