package wire

import (
	"math/rand/v2"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// RESTORE fails with BUSYKEY on a busy lock, which counts in the server's error
// statistics. A client that finds locks busy must switch to the script, so that fewer
// than 1% of those attempts cause an error.
func TestBusyLocksRarelyCauseBusyKeyErrors(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "older servers never get RESTORE")
	busy, free := fixture.NumberedNames("busy:%d", 32), fixture.NumberedNames("free:%d", 32)
	const rounds = 120
	for name, next := range map[string]func(round int, random *rand.Rand) []string{
		"all are busy": func(int, *rand.Rand) []string { return busy },
		"half are busy": func(_ int, random *rand.Rand) []string {
			return [][]string{busy, free}[random.IntN(2)]
		},
		"busy after a streak of free ones": func(round int, _ *rand.Rand) []string {
			return [][]string{busy, free}[min(round%6, 1)]
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.LockAll(z.DirectClient(), busy)
			c, busyRestores := z.CountRestores(func(key string) bool { return key[0] == 'b' })
			z.StartRestoring(c, "first")
			z.TryAll(c, busy)
			if busyRestores.Swap(0) == 0 {
				t.Fatal("got no RESTORE of a busy lock after a streak, want at least one")
			}
			attempts, random := 0, rand.New(rand.NewPCG(1, 2))
			for round := range rounds {
				names := next(round, random)
				if names[0] == busy[0] {
					attempts += len(names)
				}
				z.TryAll(c, names)
			}
			if got := int(busyRestores.Load()); 100*got >= attempts {
				t.Errorf("got %d BUSYKEY errors in %d attempts on busy locks, want less than 1 %%", got, attempts)
			}
		})
	}
}

// A client acquires free locks with RESTORE, and switches to a script when it finds one
// busy. It uses RESTORE again within a streak of 1200 free locks.
func TestRestoreResumesAfterContention(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "older servers never get RESTORE")
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustLock(z.Other)
		c, restores := z.CountRestores(func(key string) bool { return key == "free:0" })
		free := fixture.NumberedNames("free:%d", 100)
		z.StartRestoring(c, "first")
		for _, rounds := range []int{1, 12} {
			for range rounds {
				z.TryAll(c, free)
			}
			if restores.Swap(0) == 0 {
				t.Errorf("got no RESTORE after %d free locks, want at least one", 100*rounds)
			}
			z.TryAll(c, []string{"orders"})
		}
	})
}

// With WithoutRestore, a client sends no RESTORE even during a streak of free locks,
// which would otherwise make it use that command.
func TestAClientWithoutRestoreNeverSendsRESTORE(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c, restores := z.CountRestores(func(string) bool { return true }, holdfast.WithoutRestore())
		z.StartRestoring(c, "first")
		z.TryAll(c, fixture.NumberedNames("free:%d", 100))
		if got := restores.Load(); got != 0 {
			t.Errorf("got %d RESTORE commands, want none", got)
		}
	})
}
