package serverfaults

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The server's first eviction comes after the client's latest witness.
func TestALossThatOnlyUnlockDiscoversNamesEviction(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*holdfast.Client) holdfast.Lock{
		"plain": func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") },
		"multi": func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("orders"), c.RLock("stock")) },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			var log fixture.Log
			z := fixture.New(t, holdfast.WithLogger(log.Logger()))
			z.Exec("CONFIG", "SET", "maxmemory-policy", "volatile-ttl")
			z.Exec("CONFIG", "SET", "maxmemory", "8mb")
			h := z.MustLock(open(z.Client))
			for i := 0; z.Exists("orders"); i++ {
				z.Server.Do(z.Ctx(), "SET", fmt.Sprint("page:", i), strings.Repeat("x", 100_000), "EX", 3600)
			}
			const want = "may have evicted it, because maxmemory-policy is volatile-ttl"
			z.WantRefusal("Unlock", h.Unlock(z.Ctx()), want)
			if text := log.Text(t); !strings.Contains(text, want) {
				t.Errorf("got the log\n%swant %q", text, want)
			}
		})
	}
}
