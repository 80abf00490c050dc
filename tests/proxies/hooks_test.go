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

// onServerAndCluster runs test in virtual time with a client of a single server, and with
// a cluster client, for which a multi lock that spans several slots uses a pipeline.
func onServerAndCluster(t *testing.T, test func(z *fixture.Env, rdb redis.UniversalClient)) {
	t.Parallel()
	redistest.RunVirtual(t, "single server", func(t *testing.T) { test(&fixture.Env{T: t}, redistest.Start(t).Client(t)) })
	redistest.RunVirtual(t, "cluster", func(t *testing.T) {
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.StartClusterNode(t).Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		test(&fixture.Env{T: t}, rdb)
	})
}

// Mock libraries set a command's reply by reflection. Each command must therefore be a
// pointer to a struct with the field val, like those of go-redis. The test checks the
// commands of a multi lock's Lock, Unlock and ForceUnlock.
func TestHooksReceiveCommandsAsPointers(t *testing.T) {
	onServerAndCluster(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			v := reflect.ValueOf(cmd)
			if v.Kind() != reflect.Pointer || !v.Elem().FieldByName("val").IsValid() {
				z.Errorf("%s: got %T, want a pointer to a struct with the field val", cmd.Name(), cmd)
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

// Hooks run on holdfast's goroutines, where the application cannot recover a panic. The
// call returns it as an error, and the client remains usable.
func TestAPanicInAHookBecomesAnError(t *testing.T) {
	onServerAndCluster(t, func(z *fixture.Env, rdb redis.UniversalClient) {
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

// A hook rejects every script. TryLock of a multi lock and ForceUnlock both return the
// hook's error. That error applies to every command of a pipeline, including those that
// the hook did not inspect.
func TestAnErrorFromAHookIsReturnedToTheCaller(t *testing.T) {
	onServerAndCluster(t, func(z *fixture.Env, rdb redis.UniversalClient) {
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
		_, err = c.RLock("orders").ForceUnlock(z.Ctx()) // sent only once, on a connection that was tested first
		z.WantError("ForceUnlock", err, refusal)
	})
}

type tenantKey struct{}

// A tracing hook's spans join the caller's trace, and other context values do not reach
// the hook. Background scripts, such as renewals, start no traces of their own.
func TestHooksSeeTheCallersSpanButNoOtherContextValue(t *testing.T) {
	onServerAndCluster(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		spans := tracetest.NewSpanRecorder()
		tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("test")
		var mu sync.Mutex
		seen := map[string]bool{} // by trace ID
		renewed := make(chan struct{}, 100)
		rdb.AddHook(fixture.CommandHook(func(ctx context.Context, cmd redis.Cmder) error {
			if ctx.Value(tenantKey{}) != nil {
				z.Errorf("%s: got a value of the caller's context in the hook, want none", cmd.Name())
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
		z.Await(fixture.Timeout, "the hold is renewed", renewed)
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
				z.Errorf("%s: got a separate trace, want the caller's", s.Name())
			}
		}
	})
}
