package cluster

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The scripts read the twin's key without declaring it, which works because it is in their slot.
func TestNamesThatDifferByBracesAreRefusedOnACluster(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	c := z.NewClient(z.Nodes.Client(t))
	for kind, use := range map[string]func(name string) error{
		"limiter": func(name string) error { return c.RateLimiter(name, 1, time.Hour).Acquire(z.Ctx(), 1) },
		"semaphore": func(name string) error {
			_, err := c.Semaphore(name, holdfast.WithInitialPermits(1)).Acquire(z.Ctx(), 1, holdfast.WithLease(time.Hour))
			return err
		},
		"latch": func(name string) error {
			if _, err := c.CountDownLatch(name).TrySetCount(z.Ctx(), 2); err != nil {
				return err
			}
			return c.CountDownLatch(name).CountDownOnce(z.Ctx(), "work")
		},
	} {
		z.WantError(kind, use("orders:"+kind), nil)
		z.WantRefusal(kind, use("{orders:"+kind+"}"), "braces")
	}
}
