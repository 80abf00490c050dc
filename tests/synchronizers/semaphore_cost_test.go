package synchronizers

import (
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A script that adds up the holders fails on an entry without a number of permits.
func TestDrainPermitsReadsOnlyExpiredHolders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", "gpus", 2)
		z.Exec("ZADD", keys.PermitHolders("gpus"), 1, "expired:1/10", 1e14, "unreadable")
		h, err := z.Client.Semaphore("gpus").DrainPermits(z.Ctx())
		if err != nil {
			t.Fatalf("DrainPermits: got %v, want 12 permits", err)
		}
		if h.Count() != 12 {
			t.Errorf("drained permits: got %d, want 12", h.Count())
		}
		z.MustUnlock(h)
	})
}

// Formatting and parsing the expiry times would take most of the script's time.
func TestPermitsDoesNotReadExpiryTimes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", "gpus", 2)
		z.Exec("ZADD", keys.PermitHolders("gpus"), 1, "a:1/1", 1, "a:2/21", 1e14, "a:3/1", 1e14, "a:4/11")
		z.Exec("CONFIG", "SET", "slowlog-log-slower-than", 0)
		wantPermits(z, z.Client.Semaphore("gpus"), 24, 12)
		commands, err := z.Server.Client(z).SlowLogGet(z.Ctx(), 128).Result()
		z.WantError("SLOWLOG", err, nil)
		for _, c := range commands {
			if text := strings.Join(c.Args, " "); strings.HasSuffix(text, "WITHSCORES") {
				t.Errorf("got %s, want no command that returns scores", text)
			}
		}
	})
}

// AddPermits is Redisson's release, which a service may call for each request.
func TestAddPermitsDoesNotReadManyHolders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", "gpus", 2)
		for i := range 101 {
			z.Exec("ZADD", keys.PermitHolders("gpus"), 1e14, strings.Repeat("unreadable", i+1))
		}
		z.WantError("AddPermits", z.Client.Semaphore("gpus").AddPermits(z.Ctx(), 1), nil)
	})
}
