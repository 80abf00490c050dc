package network

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Redis may forget its scripts at any moment. While the cache is flushed every few
// milliseconds, no call fails, no critical sections overlap, and nothing is left behind.
func TestContendedLocksSurviveRepeatedScriptFlushes(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name              string
		open              func(c *holdfast.Client, name string) holdfast.Lock
		clients           int   // each has two workers
		turns, minFlushes int64 // the test runs until it has reached both
		throttled         bool  // whether to flush at most once per two critical sections
	}{
		{name: "plain", open: fixture.ExclusiveLocks["plain"], clients: 4, turns: 500, minFlushes: 50, throttled: true},
		{name: "fair", open: fixture.ExclusiveLocks["fair"], clients: 3, turns: 200, minFlushes: 1},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := fixture.New(t)
			deadline := z.Ctx()
			sections, stop := z.StartContention(row.clients, row.open)
			defer stop()
			flushes := int64(0)
			for every := time.NewTicker(3 * time.Millisecond); sections.Turns.Load() < row.turns || flushes < row.minFlushes; <-every.C {
				if deadline.Err() != nil {
					z.Fatalf("got %d critical sections and %d flushes, want %d and %d", sections.Turns.Load(), flushes, row.turns, row.minFlushes)
				}
				if !row.throttled || 2*flushes <= sections.Turns.Load() {
					z.Exec("SCRIPT", "FLUSH")
					flushes++
				}
			}
			stop()
			if n := sections.Overlaps.Load(); n > 0 {
				z.Errorf("got %d overlapping critical sections, want 0", n)
			}
			redistest.Eventually(z, 3*time.Second, "the lock, its fair queue and its waiters' channels are gone", func() bool {
				channels, err := z.Server.Do(z.Ctx(), "PUBSUB", "CHANNELS", keys.Channel("orders")+":*").Slice()
				return err == nil && len(channels) == 0 &&
					!z.Exists("orders") && !z.Exists(keys.Queue("orders")) && !z.Exists(keys.Timeout("orders"))
			})
		})
	}
}

// NOSCRIPT means that nothing was executed. The client sends the same acquire again with
// the full script, and the hold count is 1.
func TestAnAcquireIsSentOnceWithEvalAfterNoScript(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SCRIPT", "FLUSH")
		monitor := z.Server.Monitor(t)
		h := z.MustLock(z.Lock)
		z.WantCount(h, "1")
		evals := 0
		for _, line := range monitor() {
			if strings.HasPrefix(line, `"eval" `) && strings.HasSuffix(line, `"rlock.acquire"`) {
				evals++
			}
		}
		if evals != 1 {
			z.Errorf("got %d EVALs, want 1", evals)
		}
		z.MustUnlock(h)
	})
}
