package observe

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

const (
	promptly = locktest.Promptly
	// period is the time within which an observer sees a change that is not announced.
	period = 5*time.Second + promptly
)

var valueKey = keys.Value("orders")

// An opener creates the lock "orders" with a value, which may be empty.
type opener func(c *holdfast.Client, value string) holdfast.Lock

func openPlain(c *holdfast.Client, value string) holdfast.Lock {
	return c.RLock("orders", holdfast.WithValue(value))
}

// forEachKind runs test in virtual time for each lock type that has values.
func forEachKind(t *testing.T, test func(z *fixture.Env, open opener)) {
	t.Parallel()
	for _, kind := range []locktest.Kind{fixture.PlainKind, fixture.FairKind, fixture.FencedKind, fixture.WriteKind} {
		redistest.RunVirtual(t, kind.Name, func(t *testing.T) {
			test(fixture.New(t), func(c *holdfast.Client, value string) holdfast.Lock {
				return kind.New([]*holdfast.Client{c}, []string{"orders"}, holdfast.WithValue(value))
			})
		})
	}
}

// observe starts an observer, checks its first state and lets it subscribe.
func observe(z *fixture.Env, l holdfast.Lock, h holdfast.Hold, value string) *locktest.Observer {
	z.Helper()
	o := locktest.Observe(z.T, l)
	o.Want(promptly, h, value)
	time.Sleep(promptly)
	return o
}

// A traffic counts what z.Client sends, apart from the PINGs of its subscriptions.
type traffic struct{ requests, reads atomic.Int64 }

func trafficDuring(z *fixture.Env, work func()) *traffic {
	var sent traffic
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name != "PING" {
			sent.requests.Add(1)
		}
		for _, arg := range c.Args {
			if arg == "value.read" {
				sent.reads.Add(1)
			}
		}
		return faultproxy.Pass
	})
	defer z.Proxy.Decide(nil)
	work()
	return &sent
}

// reenter acquires l with the context of a hold.
func reenter(z *fixture.Env, h holdfast.Hold, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	inner, err := l.Lock(h.Context(z.Ctx()), opts...)
	if err != nil {
		z.Fatalf("Lock: %v", err)
	}
	return inner
}
