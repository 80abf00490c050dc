package proxies

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// hookedLocks runs a test with a hook on a single server and on a cluster, where members of several slots make a pipeline.
func hookedLocks(t *testing.T, test func(z *fixture.Env, rdb redis.UniversalClient)) {
	t.Parallel()
	redistest.RunVirtual(t, "single server", func(t *testing.T) { test(&fixture.Env{T: t}, redistest.Start(t).Client(t)) })
	redistest.RunVirtual(t, "cluster", func(t *testing.T) {
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.StartClusterNode(t).Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		test(&fixture.Env{T: t}, rdb)
	})
}

// Mocks put answers into the commands that pass, by reflection on what the pointer points to.
func TestHazardHooksTakeCommandsForPointers(t *testing.T) {
	hookedLocks(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			v := reflect.ValueOf(cmd)
			if v.Kind() != reflect.Pointer || !v.Elem().FieldByName("val").IsValid() {
				z.Errorf("a hook sees %s as %T, want a pointer to something with a value", cmd.Name(), cmd)
			}
			return nil
		}))
		c := z.NewClient(rdb)
		l := c.MultiLock(c.RLock("a"), c.FairLock("b"))
		z.MustUnlock(z.MustLock(l))
		_, err := l.ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)
	})
}

// What a hook panics with is an error of the call, and the process lives.
func TestHazardHooksPanic(t *testing.T) {
	hookedLocks(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		var mu sync.Mutex
		panics := false
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			mu.Lock()
			defer mu.Unlock()
			if panics && strings.HasPrefix(cmd.Name(), "eval") {
				panic("no expectation")
			}
			return nil
		}))
		c := z.NewClient(rdb)
		l := c.MultiLock(c.RLock("a"), c.RLock("orders"))
		z.MustUnlock(z.MustLock(l))
		mu.Lock()
		panics = true
		mu.Unlock()
		for name, l := range map[string]holdfast.Lock{"plain": c.RLock("orders"), "multi": l} {
			_, err := l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal(name, err, "a hook of the Redis client panicked: no expectation")
		}
		mu.Lock()
		panics = false
		mu.Unlock()
		z.MustUnlock(z.MustLock(l))
	})
}

// An error of a hook is the answer of each command, also of those in a pipeline that it did not look at.
func TestHazardHooksRefuse(t *testing.T) {
	hookedLocks(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		refusal := errors.New("over the limit")
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if strings.HasPrefix(cmd.Name(), "eval") {
				return refusal
			}
			return nil
		}))
		c := z.NewClient(rdb)
		_, err := c.MultiLock(c.RLock("a"), c.RLock("orders")).TryLock(z.Ctx(), 0, 0)
		z.WantError("TryLock", err, refusal)
		_, err = c.RLock("orders").ForceUnlock(z.Ctx()) // is sent on a connection that was asked before
		z.WantError("ForceUnlock", err, refusal)
	})
}

type tenantKey struct{}

// Of the caller's ctx a hook sees the span, so that traces join, and no other value. What nobody waits for makes no traces.
func TestHazardHooksSeeTheSpanAlone(t *testing.T) {
	hookedLocks(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		spans := tracetest.NewSpanRecorder()
		tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("test")
		var mu sync.Mutex
		seen := map[string]bool{} // traces
		renewed := make(chan struct{}, 100)
		rdb.AddHook(fixture.CommandHook(func(ctx context.Context, cmd redis.Cmder) error {
			if ctx.Value(tenantKey{}) != nil {
				z.Errorf("%s: a hook sees a value of the caller's ctx", cmd.Name())
			}
			_, span := tracer.Start(ctx, cmd.Name()) // as tracing hooks do
			span.End()
			mu.Lock()
			defer mu.Unlock()
			seen[trace.SpanContextFromContext(ctx).TraceID().String()] = true
			if strings.Contains(cmd.String(), "rlock.renew") {
				renewed <- struct{}{}
			}
			return nil
		}))
		c := z.NewClient(rdb, holdfast.WithWatchdogTimeout(300*time.Millisecond))
		ctx, span := tracer.Start(context.WithValue(z.Ctx(), tenantKey{}, "acme"), "request")
		h, err := c.RLock("orders").Lock(ctx)
		z.WantError("Lock", err, nil)
		z.Await(fixture.Timeout, "a renewal", renewed)
		z.WantError("Unlock", h.Unlock(ctx), nil)
		quorum := []holdfast.Lock{c.RLock("orders")}
		for range 2 {
			quorum = append(quorum, z.NewClient(redistest.Start(z.T).Client(z.T)).RLock("orders"))
		}
		for _, l := range []holdfast.Lock{c.MultiLock(c.RLock("a"), c.FairLock("b")), c.RedLock(quorum...)} {
			h, err := l.TryLock(ctx, 0, 0)
			z.WantError("TryLock of "+l.Name(), err, nil)
			z.WantError("Unlock", h.Unlock(ctx), nil)
		}
		span.End()
		id := span.SpanContext().TraceID().String()
		mu.Lock()
		defer mu.Unlock()
		if !seen[id] {
			z.Errorf("got traces %v, want the caller's %s among them", seen, id)
		}
		for _, s := range spans.Ended() {
			if strings.HasPrefix(s.Name(), "eval") && s.SpanContext().TraceID().String() != id {
				z.Errorf("%s made a trace of its own", s.Name())
			}
		}
	})
}

// A client without a ReadTimeout waits for ever on a connection that was lost without a word. Others go on, as long as the
// pool has room.
func TestHazardConnectionsAreLostWithoutATimeout(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout, o.PoolSize = -1, 200 }))
		for loss := range 4 {
			var all sync.WaitGroup
			for range 20 { // on as many connections as it likes
				all.Go(func() {
					if _, err := c.RLock("orders").IsLocked(z.Ctx()); err != nil {
						z.Errorf("after %d losses: %v", loss, err)
					}
				})
			}
			all.Wait()
			h, err := c.RLock("orders").TryLock(z.Ctx(), 0, 0)
			if err != nil {
				z.Fatalf("after %d losses: %v", loss, err)
			}
			z.MustUnlock(h)
			for _, number := range z.Proxy.Conns() {
				z.Proxy.BlackHoleOne(number)
			}
		}
	})
}

// A prefix moves a lock's key to another slot than its auxiliary keys and its channel.
func TestHazardKeyPrefixOnACluster(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	connect := func() *holdfast.Client {
		rdb := z.Nodes.Client(t)
		rdb.AddHook(fixture.KeyPrefix("app:"))
		return z.NewClient(rdb)
	}
	c, observer := connect(), connect()
	names := fixture.NumberedNames("orders:%d", 16)
	holds := z.LockAll(c, names)
	wantLocked(z.Env, observer, names, true)
	z.UnlockAll(holds)
	wantLocked(z.Env, observer, names, false)
	for _, l := range []holdfast.Lock{c.FairLock("orders"), c.FencedLock("orders"), c.ReadWriteLock("orders").WriteLock()} {
		_, err := l.Lock(z.Ctx())
		z.WantAdvice("Lock", err, "CROSSSLOT", "key-prefix hook")
	}
}

func TestHazardKeyPrefixHookIgnoresPipelines(t *testing.T) {
	hookedLocks(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		rdb.AddHook(fixture.OutsidePipelines{CommandHook: fixture.KeyPrefix("app:")})
		observer := z.NewClient(rdb)
		for _, opts := range [][]holdfast.Option{nil, {holdfast.WithoutBatching()}} {
			wantPlaced(z, z.NewClient(rdb, opts...), observer, fixture.NumberedNames("orders:%d", 8))
		}
	})
}
