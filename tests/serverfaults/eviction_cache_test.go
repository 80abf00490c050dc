package serverfaults

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The server has much else to evict, so it refuses no lock.
func TestAHolderOnASharedCacheNoticesAnEvictionBeforeItsRenewal(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillMemory(z, "volatile-ttl", 0, 200)
		h := z.MustLock(z.Lock)
		z.Exec("PERSIST", fixture.EpochKey) // its eviction would show the loss too
		time.Sleep(2 * time.Second)
		evictLock(z)
		z.Await(time.Second, "the hold is lost", h.Done())
		z.WantRefusal("Unlock", h.Unlock(z.Ctx()), "may have evicted it")
	})
}

// Refusals end sooner than the pause after a verification of so many holds would.
func TestVerificationsAreNotPacedWhileLocksAreEndangered(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		held := z.LockAll(z.DirectClient(holdfast.WithWatchdogTimeout(2*time.Hour)), fixture.NumberedNames("job:%d", 500))
		fillMemory(z, "volatile-ttl", 10_000, 0)
		z.Exec("PERSIST", fixture.EpochKey)
		time.Sleep(2 * time.Second)
		evict(z)
		time.Sleep(time.Second)
		z.Exec("DEL", "job:0")
		evict(z)
		z.Await(time.Second, "the hold is lost", held[0].Done())
	})
}

// The leases are too long for a renewal, so each HEXISTS verifies a hold.
func TestVerificationsAfterEvictionsArePacedByTheirSize(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const holds = 500
		var log fixture.Log
		client := z.DirectClient(holdfast.WithWatchdogTimeout(2*time.Hour), holdfast.WithLogger(log.Logger()))
		held := z.LockAll(client, fixture.NumberedNames("job:%d", holds))
		fillMemory(z, "volatile-ttl", 0, 3000)
		// The entries go before the epoch marker, whose eviction would start a verification too.
		z.Exec("EVAL", "for i = 1, 3000 do redis.call('EXPIRE', 'cache:' .. i, 50) end return 1", 0)
		time.Sleep(2 * time.Second)
		wantPasses := func(when string, want int, f func()) {
			before := z.CommandCount("hexists")
			f()
			if got := z.CommandCount("hexists") - before; got != want*holds {
				t.Errorf("%s: got %d verifications, want %d", when, got, want*holds)
			}
		}
		wantPasses("before any eviction", 0, func() { time.Sleep(2 * time.Second) })
		wantPasses("during evictions", 2, func() { whileEvicting(z, func() { time.Sleep(8 * time.Second) }) })
		stopEvicting(z)
		wantPasses("after the last evictions", 1, func() { time.Sleep(20 * time.Second) })
		z.UnlockAll(held)
		if text := log.Text(t); strings.Contains(text, "failover") {
			t.Errorf("got the log %s, want no failover", text)
		}
	})
}

func TestAClientWarnsOnceAboutAPolicyThatCanEvictLocks(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policy, limit string
		check         bool
		want          int
	}{
		"volatile-lru":    {"volatile-lru", "1gb", false, 1},
		"allkeys-lfu":     {"allkeys-lfu", "1gb", false, 1},
		"after Check":     {"volatile-lru", "1gb", true, 1},
		"noeviction":      {"noeviction", "1gb", false, 0},
		"without a limit": {"volatile-lru", "0", false, 0},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			var log fixture.Log
			z := fixture.NewOn(t, redistest.Start(t, "--maxmemory", c.limit, "--maxmemory-policy", c.policy))
			client := z.DirectClient(holdfast.WithLogger(log.Logger()))
			if c.check {
				z.WantError("Check", client.Check(z.Ctx()), nil)
			}
			for range 3 {
				z.MustUnlock(z.MustLock(client.RLock("orders")))
				time.Sleep(time.Second)
			}
			if text := log.Text(t); strings.Count(text, "\n") != c.want || strings.Count(text, c.policy) != c.want {
				t.Errorf("got the log %q, want %d warnings that name the policy", text, c.want)
			}
		})
	}
}

func TestCheckFailsForEvictionOnlyWhileLocksAreRefused(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillMemory(z, "volatile-ttl", 3000, 0)
		whileEvicting(z, func() {
			var findings holdfast.Findings
			err := z.DirectClient().Check(z.Ctx())
			if !errors.As(err, &findings) || len(findings) != 1 || findings[0].Kind != holdfast.FindingEviction {
				t.Errorf("while evicting: got %v, want one finding of the kind eviction", err)
			}
			z.Exec("ACL", "SETUSER", "default", "-subscribe")
			err = z.DirectClient().Check(z.Ctx())
			if !errors.As(err, &findings) || findings[len(findings)-1].Kind != holdfast.FindingRights {
				t.Errorf("without a permission: got %v, want a finding for that too", err)
			}
			z.Exec("ACL", "SETUSER", "default", "+subscribe")
		})
		stopEvicting(z)
		var log fixture.Log
		z.WantError("Check afterward", z.DirectClient(holdfast.WithLogger(log.Logger())).Check(z.Ctx()), nil)
		if text := log.Text(t); !strings.Contains(text, "has already evicted") {
			t.Errorf("got the log %q, want a warning about the earlier evictions", text)
		}
	})
}
