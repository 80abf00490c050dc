package tests

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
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
)

// A commandHook is told of each command, alone or in a pipeline.
type commandHook func(ctx context.Context, cmd redis.Cmder) error

func (h commandHook) DialHook(next redis.DialHook) redis.DialHook { return next }
func (h commandHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if err := h(ctx, cmd); err != nil {
			return err
		}
		return next(ctx, cmd)
	}
}
func (h commandHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			if err := h(ctx, cmd); err != nil {
				return err
			}
		}
		return next(ctx, cmds)
	}
}

// rewriteKeys is a hook that rewrites the keys of every script.
func rewriteKeys(rewrite func(key string) string) commandHook {
	return func(_ context.Context, cmd redis.Cmder) error {
		if !strings.HasPrefix(cmd.Name(), "eval") {
			return nil
		}
		args := cmd.Args()
		n, err := strconv.Atoi(fmt.Sprint(args[2]))
		for i := range n {
			args[3+i] = rewrite(fmt.Sprint(args[3+i]))
		}
		return err
	}
}

func keyPrefix(prefix string) commandHook {
	return rewriteKeys(func(key string) string { return prefix + key })
}

// hookedLocks runs a test with a hook on a single server and on a cluster, where members of several slots make a pipeline.
func hookedLocks(t *testing.T, test func(z *hazard, rdb redis.UniversalClient)) {
	t.Parallel()
	redistest.RunVirtual(t, "single server", func(t *testing.T) { test(&hazard{T: t}, redistest.Start(t).Client(t)) })
	redistest.RunVirtual(t, "cluster", func(t *testing.T) {
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.StartClusterNode(t).Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		test(&hazard{T: t}, rdb)
	})
}

// Mocks put answers into the commands that pass, by reflection on what the pointer points to.
func TestHazardHooksTakeCommandsForPointers(t *testing.T) {
	hookedLocks(t, func(z *hazard, rdb redis.UniversalClient) {
		rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
			v := reflect.ValueOf(cmd)
			if v.Kind() != reflect.Pointer || !v.Elem().FieldByName("val").IsValid() {
				z.Errorf("a hook sees %s as %T, want a pointer to something with a value", cmd.Name(), cmd)
			}
			return nil
		}))
		c := z.newClient(rdb)
		l := c.MultiLock(c.RLock("a"), c.FairLock("b"))
		z.mustUnlock(z.mustLock(l))
		_, err := l.ForceUnlock(z.ctx())
		z.want("ForceUnlock", err, nil)
	})
}

// What a hook panics with is an error of the call, and the process lives.
func TestHazardHooksPanic(t *testing.T) {
	hookedLocks(t, func(z *hazard, rdb redis.UniversalClient) {
		var mu sync.Mutex
		panics := false
		rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
			mu.Lock()
			defer mu.Unlock()
			if panics && strings.HasPrefix(cmd.Name(), "eval") {
				panic("no expectation")
			}
			return nil
		}))
		c := z.newClient(rdb)
		l := c.MultiLock(c.RLock("a"), c.RLock("orders"))
		z.mustUnlock(z.mustLock(l))
		mu.Lock()
		panics = true
		mu.Unlock()
		for name, l := range map[string]holdfast.Lock{"plain": c.RLock("orders"), "multi": l} {
			_, err := l.TryLock(z.ctx(), 0, 0)
			z.wantSaid(name, err, "a hook of the Redis client panicked: no expectation")
		}
		mu.Lock()
		panics = false
		mu.Unlock()
		z.mustUnlock(z.mustLock(l))
	})
}

// An error of a hook is the answer of each command, also of those in a pipeline that it did not look at.
func TestHazardHooksRefuse(t *testing.T) {
	hookedLocks(t, func(z *hazard, rdb redis.UniversalClient) {
		refusal := errors.New("over the limit")
		rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
			if strings.HasPrefix(cmd.Name(), "eval") {
				return refusal
			}
			return nil
		}))
		c := z.newClient(rdb)
		_, err := c.MultiLock(c.RLock("a"), c.RLock("orders")).TryLock(z.ctx(), 0, 0)
		z.want("TryLock", err, refusal)
		_, err = c.RLock("orders").ForceUnlock(z.ctx()) // is sent on a connection that was asked before
		z.want("ForceUnlock", err, refusal)
	})
}

type tenantKey struct{}

// Of the caller's ctx a hook sees the span, so that traces join, and no other value. What nobody waits for makes no traces.
func TestHazardHooksSeeTheSpanAlone(t *testing.T) {
	hookedLocks(t, func(z *hazard, rdb redis.UniversalClient) {
		spans := tracetest.NewSpanRecorder()
		tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("test")
		var mu sync.Mutex
		seen := map[string]bool{} // traces
		renewed := make(chan struct{}, 100)
		rdb.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder) error {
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
		c := z.newClient(rdb, holdfast.WithWatchdogTimeout(300*time.Millisecond))
		ctx, span := tracer.Start(context.WithValue(z.ctx(), tenantKey{}, "acme"), "request")
		h, err := c.RLock("orders").Lock(ctx)
		z.want("Lock", err, nil)
		z.waitFor(patience, "a renewal", renewed)
		z.want("Unlock", h.Unlock(ctx), nil)
		quorum := []holdfast.Lock{c.RLock("orders")}
		for range 2 {
			quorum = append(quorum, z.newClient(redistest.Start(z.T).Client(z.T)).RLock("orders"))
		}
		for _, l := range []holdfast.Lock{c.MultiLock(c.RLock("a"), c.FairLock("b")), c.RedLock(quorum...)} {
			h, err := l.TryLock(ctx, 0, 0)
			z.want("TryLock of "+l.Name(), err, nil)
			z.want("Unlock", h.Unlock(ctx), nil)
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
		z := newHazard(t)
		c := z.newClient(z.dial(z.proxy.Addr(), func(o *redis.Options) { o.ReadTimeout, o.PoolSize = -1, 200 }))
		for loss := range 4 {
			var all sync.WaitGroup
			for range 20 { // on as many connections as it likes
				all.Go(func() {
					if _, err := c.RLock("orders").IsLocked(z.ctx()); err != nil {
						z.Errorf("after %d losses: %v", loss, err)
					}
				})
			}
			all.Wait()
			h, err := c.RLock("orders").TryLock(z.ctx(), 0, 0)
			if err != nil {
				z.Fatalf("after %d losses: %v", loss, err)
			}
			z.mustUnlock(h)
			for _, number := range z.proxy.Conns() {
				z.proxy.BlackHoleOne(number)
			}
		}
	})
}

// A prefix moves a lock's key to another slot than its auxiliary keys and its channel.
func TestHazardKeyPrefixOnACluster(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 2, 0)
	connect := func() *holdfast.Client {
		rdb := z.cluster.Client(t)
		rdb.AddHook(keyPrefix("app:"))
		return z.newClient(rdb)
	}
	c, observer := connect(), connect()
	names := numbered("orders:%d", 16)
	holds := z.lockAll(c, names)
	z.wantLocked(observer, names, true)
	z.unlockAll(holds)
	z.wantLocked(observer, names, false)
	for _, l := range []holdfast.Lock{c.FairLock("orders"), c.FencedLock("orders"), c.ReadWriteLock("orders").WriteLock()} {
		_, err := l.Lock(z.ctx())
		z.wantAdvice("Lock", err, "CROSSSLOT", "key-prefix hook")
	}
}

// outsidePipelines applies a hook only to commands that are sent alone.
type outsidePipelines struct{ commandHook }

func (outsidePipelines) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func TestHazardKeyPrefixHookIgnoresPipelines(t *testing.T) {
	hookedLocks(t, func(z *hazard, rdb redis.UniversalClient) {
		rdb.AddHook(outsidePipelines{keyPrefix("app:")})
		observer := z.newClient(rdb)
		for _, opts := range [][]holdfast.Option{nil, {holdfast.WithoutBatching()}} {
			z.wantPlaced(z.newClient(rdb, opts...), observer, numbered("orders:%d", 8))
		}
	})
}
