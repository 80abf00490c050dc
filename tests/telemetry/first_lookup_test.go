package telemetry

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// namingWait is the wait after which a span names the holder.
const namingWait = 500 * time.Millisecond

// callSteadily starts a call of each lock in turn, evenly over the period, and waits for all.
// A call that acquires its lock keeps it for 20 ms.
func callSteadily(period time.Duration, calls int, wait time.Duration, locks ...holdfast.Lock) {
	var callers sync.WaitGroup
	for i := range calls {
		callers.Go(func() {
			_ = locks[i%len(locks)].Do(context.Background(), func(context.Context) error {
				time.Sleep(20 * time.Millisecond)
				return nil
			}, holdfast.WithWait(wait))
		})
		time.Sleep(period / time.Duration(calls))
	}
	callers.Wait()
}

// holderOf returns the owner that a lock.acquire span names as the holder, or "".
func holderOf(span sdktrace.ReadOnlySpan) string {
	return attributeOf(span.Attributes(), tracing.AttrHolderOwner)
}

// The calls begin at every phase of the client's timer.
func TestAWaitOfHalfASecondNamesTheHolder(t *testing.T) {
	t.Parallel()
	for kind, open := range fixture.ExclusiveLocks {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z, r := fixture.New(t), fixture.NewRecorder()
			hold := z.MustLock(open(z.DirectClient(fixture.NewRecorder().Options()...), "orders"))
			time.Sleep(fixture.LinkDelay) // until the holder has published its span
			callSteadily(time.Second, 30, namingWait, open(z.DirectClient(r.Options()...), "orders"))
			spans := r.Ended(z, tracing.SpanAcquire)
			if len(spans) != 30 {
				z.Fatalf("got %d spans, want 30", len(spans))
			}
			for i, span := range spans {
				// A multi lock's members have different owners.
				if got := holderOf(span); got == "" || kind != "multi" && got != hold.Owner() || len(span.Links()) != 1 {
					z.Fatalf("call %d: got the holder %q and %d links, want %q and one", i, got, len(span.Links()), hold.Owner())
				}
			}
		})
	}
}

// The key is deleted without a notification, so the waiter keeps waiting.
func TestALookupThatFindsNoHolderIsRepeated(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		z.Exec("HSET", "orders", "first:1000000000000001", 1)
		time.AfterFunc(150*time.Millisecond, func() { z.Exec("DEL", "orders") })
		time.AfterFunc(350*time.Millisecond, func() { z.Exec("HSET", "orders", "second:1000000000000001", 1) })
		if got := holderOf(z.BlockedSpan(r, z.DirectClient(r.Options()...).RLock("orders"), namingWait)); got != "second:1000000000000001" {
			z.Errorf("got the holder %q, want second:1", got)
		}
	})
}

func TestSomeCallsCauseNoEarlyLookup(t *testing.T) {
	t.Parallel()
	unsampled := holdfast.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.NeverSample())))
	for name, row := range map[string]struct {
		options []holdfast.Option
		wait    time.Duration
		members int
	}{
		"no tracer":          {nil, 900 * time.Millisecond, 1},
		"not sampled":        {[]holdfast.Option{unsampled}, 900 * time.Millisecond, 1},
		"no client info":     {fixture.NewRecorder().Options(fixture.WithoutClientInfo), 900 * time.Millisecond, 1},
		"a short wait":       {fixture.NewRecorder().Options(), 199 * time.Millisecond, 1},
		"a large multi lock": {fixture.NewRecorder().Options(), 900 * time.Millisecond, 101},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.MustLock(z.Other)
			commands, c := countPresenceCommands(z), z.NewClient(z.RDB, row.options...)
			var lock holdfast.Lock = c.RLock("orders")
			if members := []holdfast.Lock{lock}; row.members > 1 {
				for i := range row.members - 1 {
					members = append(members, c.RLock(fmt.Sprint("stock:", i)))
				}
				lock = c.MultiLock(members...)
			}
			callSteadily(50*time.Millisecond, 5, row.wait, lock)
			if time.Sleep(2 * time.Second); commands.Load() > 0 {
				z.Errorf("got %d extra commands, want none", commands.Load())
			}
		})
	}
}

// Redis has granted the lock, but the client gets the reply late.
func TestASlowAcquireOfAFreeLockNamesNoHolder(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r, rdb := fixture.NewRecorder(), z.Dial(z.Server.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			err := send()
			if args := cmds[0].Args(); fmt.Sprint(args[len(args)-1]) == "rlock.acquire" {
				time.Sleep(namingWait)
			}
			return err
		}))
		z.MustUnlock(z.MustLock(z.NewClient(rdb, r.Options()...).RLock("orders")))
		span := r.Ended(z, tracing.SpanAcquire)[0]
		if took := span.EndTime().Sub(span.StartTime()); took < namingWait || holderOf(span) != "" {
			z.Errorf("got the holder %q after %v, want none after at least %v", holderOf(span), took, namingWait)
		}
	})
}

func TestABlockedLookupDelaysNoCall(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		gate, r, rdb := newGate(z), fixture.NewRecorder(), z.Dial(z.Server.Addr())
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if cmd.Name() == "evalsha" && len(cmd.Args()) == 4 { // see countPresenceCommands
				gate.Pass()
			}
			return nil
		}))
		gate.Block()
		z.MustLock(z.Other)
		callSteadily(time.Second, 10, namingWait, z.NewClient(rdb, r.Options()...).RLock("orders"))
		for _, span := range r.Ended(z, tracing.SpanAcquire) {
			if got := span.EndTime().Sub(span.StartTime()); got > namingWait+10*redistest.RoundTrip {
				z.Errorf("got a call of %v, want %v", got, namingWait)
			}
		}
		wantBlocked(z, gate, 1)
	})
}

// The lock serves 50 calls a second, and every call is traced.
func TestTheLookupsForAnOverloadedLockDoNotGrowWithItsCallers(t *testing.T) {
	t.Parallel()
	const period = 3 * time.Second
	for _, rate := range []int{100, 1000} {
		redistest.RunVirtual(t, fmt.Sprint(rate, " calls a second"), func(t *testing.T) {
			z, r := fixture.New(t), fixture.NewRecorder()
			commands := countPresenceCommands(z)
			start := time.Now()
			callSteadily(period, rate*int(period.Seconds()), namingWait, z.NewClient(z.RDB, r.Options()...).RLock("orders"))

			perSecond := float64(commands.Load()) / time.Since(start).Seconds()
			refused, named := 0, 0
			for _, span := range r.Ended(z, tracing.SpanAcquire) {
				if attributeOf(span.Attributes(), tracing.AttrOutcome) == string(tracing.NotAcquired) {
					if refused++; holderOf(span) != "" {
						named++
					}
				}
			}
			t.Logf("%.1f extra requests a second; %d of %d refusals name a holder", perSecond, named, refused)
			if perSecond > 20 || refused == 0 || named < refused {
				t.Error("want at most 20 requests a second, and a holder for every refusal")
			}
		})
	}
}
