package wire

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// "Wrappers" in package script documents the order. Each case waits for a busy lock, then
// acquires and releases it, with every option that adds a wrapper.
func TestWrappersNestInTheDocumentedOrder(t *testing.T) {
	t.Parallel()
	value := holdfast.WithValue("a")
	plain := func(c *holdfast.Client) fixture.AcquireFunc { return c.RLock("orders", value).Lock }
	writer := func(c *holdfast.Client) fixture.AcquireFunc { return c.ReadWriteLock("orders", value).WriteLock().Lock }
	reader := func(c *holdfast.Client) fixture.AcquireFunc { return c.ReadWriteLock("orders", value).ReadLock().Lock }
	multi := func(c *holdfast.Client) fixture.AcquireFunc {
		return c.MultiLock(c.RLock("orders", value), c.RLock("stock", value)).Lock
	}
	permit := func(c *holdfast.Client) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(1), holdfast.WithIdleExpiry(time.Hour)).Acquire, 1)
	}
	for name, test := range map[string]struct {
		holder, waiter fixture.Acquirer
		want           []string
	}{
		"plain": {plain, plain, []string{
			"advisory.queue value.keep rlock.acquire", "advisory.queue value.keep rlock.release",
		}},
		"multi":  {plain, multi, []string{"advisory.member value.keep rlock.acquire"}}, // advisory.queue is implied
		"reader": {writer, reader, []string{"advisory.queue rwlock.read"}},
		"semaphore": {permit, permit, []string{
			"advisory.queue semaphore.twin semaphore.idle semaphore.acquire", "advisory.queue semaphore.idle semaphore.release",
		}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			var mu sync.Mutex
			var sent []string
			z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				mu.Lock()
				defer mu.Unlock()
				sent = append(sent, scriptsOf(c))
				return faultproxy.Pass
			})
			h := z.MustAcquire(test.holder(z.DirectClient()))
			w := z.Enqueue(z.Ctx(), test.waiter(z.Client))
			behind := z.Enqueue(z.Ctx(), test.holder(z.DirectClient()))
			z.MustUnlock(h)
			z.AwaitAndUnlock(time.Second, w)
			z.AwaitAndUnlock(time.Second, behind)

			mu.Lock()
			defer mu.Unlock()
			for _, want := range test.want {
				if !slices.ContainsFunc(sent, func(scripts string) bool { return strings.Contains(scripts, want) }) {
					t.Errorf("got %q, want a command with %q", sent, want)
				}
			}
		})
	}
}

var scriptName = regexp.MustCompile(`^[a-z]+\.[a-z_]+$`)

// scriptsOf returns the scripts that a command names, outermost first, without rollbacks.
func scriptsOf(c faultproxy.Command) string {
	if len(c.Args) == 0 {
		return ""
	}
	last := len(c.Args) - 1 // the outermost script, if there is only one operation
	names := slices.Concat(c.Args[last:], c.Args[:last])
	return strings.Join(slices.DeleteFunc(names, func(arg string) bool {
		return !scriptName.MatchString(arg) || strings.HasSuffix(arg, "undo")
	}), " ")
}
