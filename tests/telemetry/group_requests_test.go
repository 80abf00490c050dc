package telemetry

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A requestCounter counts the script calls that would get a span in the caller's trace.
type requestCounter struct {
	*fixture.Env
	ctx      context.Context // has the caller's span
	traced   atomic.Int32
	failures atomic.Int32 // how many of the next script calls fail with a retryable error
}

func newRequestCounter(z *fixture.Env) *requestCounter {
	caller := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
	return &requestCounter{Env: z, ctx: trace.ContextWithSpanContext(context.Background(), caller)}
}

// members returns locks with a client each, so that no two share a request.
func (c *requestCounter) members(server *redistest.Server, names ...string) (locks []holdfast.Lock) {
	rdb := c.Dial(server.Addr())
	rdb.AddHook(fixture.CommandHook(func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() != "evalsha" {
			return nil
		}
		if trace.SpanContextFromContext(ctx).IsSampled() {
			c.traced.Add(1)
		}
		if c.failures.Add(-1) >= 0 {
			return fixture.ErrorReply("LOADING Redis is loading the dataset in memory")
		}
		return nil
	}))
	for _, name := range names {
		locks = append(locks, c.NewClient(rdb, holdfast.WithoutRestore()).RLock(name))
	}
	return locks
}

// wantTraced checks and resets the count.
func (c *requestCounter) wantTraced(op string, most int32) {
	c.Helper()
	if got := c.traced.Swap(0); got == 0 || got > most {
		c.Errorf("%s: got %d traced requests, want 1 to %d", op, got, most)
	}
}

func TestAWaitingGroupTracesAtMostTenRequests(t *testing.T) {
	t.Parallel()
	quorum := func(c *requestCounter) holdfast.Lock {
		var members []holdfast.Lock
		for range 3 {
			server := redistest.Start(c.T)
			c.MustLock(c.ConnectTo(server).RLock("orders"))
			members = append(members, c.members(server, "orders")...)
		}
		return c.Client.RedLock(members...)
	}
	multi := func(free int) func(*requestCounter) holdfast.Lock {
		return func(c *requestCounter) holdfast.Lock {
			c.MustLock(c.Other)
			return c.Client.MultiLock(c.members(c.Server, append(fixture.NumberedNames("a%d", free), "orders")...)...)
		}
	}
	for name, openBusy := range map[string]func(*requestCounter) holdfast.Lock{
		"quorum":       quorum,
		"nested":       func(c *requestCounter) holdfast.Lock { return c.Client.MultiLock(quorum(c)) },
		"two members":  multi(1),
		"many members": multi(15),
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			c := newRequestCounter(fixture.New(t))
			_, err := openBusy(c).TryLock(c.ctx, time.Minute, 0)
			c.WantError("TryLock", err, holdfast.ErrNotAcquired)
			c.wantTraced("TryLock", 10)
		})
	}
}

func TestAMultiLockTracesTheRequestsOfTenMembers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const members = 25
		c := newRequestCounter(z)
		l := z.Client.MultiLock(c.members(z.Server, fixture.NumberedNames("a%d", members)...)...)
		h, err := l.TryLock(c.ctx, time.Second, time.Minute) // ends with a renewal of all members
		if err != nil {
			z.Fatal(err)
		}
		c.wantTraced("TryLock", 10)

		z.WantError("Extend", h.Extend(c.ctx, time.Hour), nil)
		c.wantTraced("Extend", 10)

		_, err = l.IsLocked(c.ctx)
		z.WantError("IsLocked", err, nil)
		c.wantTraced("IsLocked", 10)

		c.failures.Store(members)
		z.WantError("Unlock", h.Unlock(c.ctx), nil)
		c.wantTraced("Unlock, which retries each release", 10)

		z.MustLock(l)
		_, err = l.ForceUnlock(c.ctx)
		z.WantError("ForceUnlock", err, nil)
		c.wantTraced("ForceUnlock, which reads each owner first", 20)
	})
}
