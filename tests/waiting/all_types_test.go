package waiting

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A process has three clients. Three databases stand in for the servers of a quorum.
type process struct {
	clients [3]*holdfast.Client
	down    atomic.Int64 // this many clients fail all commands, starting with the first
	failed  atomic.Int64 // commands
}

// newProcess returns a process whose commands each take roundTrip.
func newProcess(z *fixture.Env, roundTrip time.Duration, opts ...holdfast.Option) *process {
	p := &process{}
	for i := range p.clients {
		rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.DB = i })
		rdb.AddHook(fixture.CommandHook(func(context.Context, redis.Cmder) error {
			if int64(i) >= p.down.Load() {
				return nil
			}
			p.failed.Add(1)
			return errLoading
		}))
		rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
			time.Sleep(roundTrip)
			return send()
		}))
		p.clients[i] = z.NewClient(rdb, opts...)
	}
	return p
}

// Lists of types for process.open.
var (
	quorumTypes    = []string{"quorum", "nested quorum"}
	compositeTypes = append([]string{"multi", "spread multi"}, quorumTypes...)
	pollingTypes   = append([]string{"plain", "fenced", "read", "write", "semaphore", "permits"}, compositeTypes...)
	allTypes       = append([]string{"fair"}, pollingTypes...)
)

// open opens "orders" as the given type.
func (p *process) open(kind string, opts ...holdfast.LockOption) fixture.AcquireFunc {
	c := p.clients[0]
	on := func(i int, name string) holdfast.Lock { return p.clients[i].RLock(name, opts...) }
	quorum := c.RedLock(on(0, "orders"), on(1, "orders"), on(2, "orders"))
	sized := append([]holdfast.LockOption{holdfast.WithInitialPermits(1)}, opts...)
	return map[string]fixture.AcquireFunc{
		"plain":         on(0, "orders").Lock,
		"fair":          c.FairLock("orders", opts...).Lock,
		"fenced":        c.FencedLock("orders", opts...).Lock,
		"read":          c.ReadWriteLock("orders", opts...).ReadLock().Lock,
		"write":         c.ReadWriteLock("orders", opts...).WriteLock().Lock,
		"semaphore":     fixture.AcquirePermits(c.Semaphore("orders", sized...).Acquire, 1),
		"permits":       fixture.AcquirePermits(c.PermitSemaphore("orders", sized...).Acquire, 1),
		"multi":         c.MultiLock(on(0, "orders"), on(0, "users")).Lock,
		"spread multi":  c.MultiLock(on(0, "orders"), on(1, "users")).Lock,
		"quorum":        quorum.Lock,
		"nested quorum": c.MultiLock(quorum, p.clients[2].ReadWriteLock("users", opts...).ReadLock()).Lock,
	}[kind]
}

// occupy makes "orders" busy for callers of the given type.
func occupy(z *fixture.Env, kind string, opts ...holdfast.LockOption) holdfast.Hold {
	if kind == "read" {
		kind = "write"
	}
	h := z.MustAcquire(newProcess(z, 0).open(kind, opts...))
	time.Sleep(10 * time.Millisecond) // for a quorum lock's last member
	return h
}

func forEachType(t *testing.T, kinds []string, test func(z *fixture.Env, kind string)) {
	t.Parallel()
	for _, kind := range kinds {
		redistest.RunVirtual(t, kind, func(t *testing.T) { test(fixture.New(t), kind) })
	}
}

// wantFailure checks that w fails with target between least and most after start.
func wantFailure(z *fixture.Env, w *fixture.Waiter, target error, start time.Time, least, most time.Duration) {
	z.Helper()
	<-w.Done
	z.WantError("Lock", w.Err, target)
	if took := w.At.Sub(start); took < least || took > most {
		z.Fatalf("the call ended after %v, want %v to %v", took, least, most)
	}
}

// pauses returns a policy that stops after n pauses of length d.
func pauses(n uint64, d time.Duration) func() backoff.BackOff {
	return func() backoff.BackOff { return backoff.WithMaxRetries(backoff.NewConstantBackOff(d), n) }
}
