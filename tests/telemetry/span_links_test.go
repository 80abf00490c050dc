package telemetry

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

func attributeOf(attributes []attribute.KeyValue, key attribute.Key) string {
	set := attribute.NewSet(attributes...)
	value, _ := set.Value(key)
	return value.AsString()
}

// countPresenceCommands counts the commands through the proxy that write or read a client
// key or the owners of a lock. Unlike lock operations, the last has no arguments.
func countPresenceCommands(z *fixture.Env) *atomic.Int64 {
	var n atomic.Int64
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "EVALSHA" && (len(c.Args) == 3 || strings.Contains(c.Args[2], "holdfast_client:")) {
			n.Add(1)
		}
		return faultproxy.Pass
	})
	return &n
}

// A holder and a waiter are in different traces. The waiter's span has one link, to the
// holder's lock.hold span. Both the link and the span name the holder's process and
// owner.
func TestAWaitersSpanLinksToTheHoldersTrace(t *testing.T) {
	t.Parallel()
	for kind, open := range fixture.ExclusiveLocks {
		t.Run(kind, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				holder, waiter := fixture.NewRecorder(), fixture.NewRecorder()
				hold := z.MustLock(open(z.DirectClient(holder.Options(holdfast.WithClientInfo("billing"))...), "orders"))
				blocked := z.BlockedSpan(waiter, open(z.DirectClient(waiter.Options()...), "orders"), fixture.LinkDelay)
				z.MustUnlock(hold)

				want, links := holder.Ended(z, tracing.SpanHold)[0].SpanContext(), blocked.Links()
				if len(links) != 1 || !links[0].SpanContext.Equal(want.WithRemote(true)) {
					z.Fatalf("got links %v, want one to %v", links, want)
				}
				if want.TraceID() == blocked.SpanContext().TraceID() {
					z.Error("got one trace, want two")
				}
				host, _ := os.Hostname()
				process := fmt.Sprintf("billing (pid %d on %s)", os.Getpid(), host)
				for _, attributes := range [][]attribute.KeyValue{links[0].Attributes, blocked.Attributes()} {
					if got := attributeOf(attributes, tracing.AttrHolderProcess); got != process {
						z.Errorf("got process %q, want %q", got, process)
					}
					if got := attributeOf(attributes, tracing.AttrHolderOwner); got != hold.Owner() {
						z.Errorf("got owner %q, want %q", got, hold.Owner())
					}
				}
			})
		})
	}
}

func TestAWritersSpanLinksToAtMostTenReaders(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		rw := z.DirectClient(r.Options()...).ReadWriteLock("orders")
		for range 12 {
			z.MustLock(rw.ReadLock())
		}
		if got := len(z.BlockedSpan(r, rw.WriteLock(), 2*fixture.LinkDelay).Links()); got != 10 {
			z.Errorf("got %d links, want 10", got)
		}
	})
}

// Only one of two readers publishes client info. The writer's span names that one.
func TestAnUnknownHolderDoesNotReplaceAKnownOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		rw := z.DirectClient(r.Options(holdfast.WithClientInfo("billing"))...).ReadWriteLock("orders")
		z.MustLock(rw.ReadLock())
		z.MustLock(z.DirectClient(holdfast.WithClientInfo("")).ReadWriteLock("orders").ReadLock())
		blocked := z.BlockedSpan(r, rw.WriteLock(), 2*fixture.LinkDelay)
		if got := attributeOf(blocked.Attributes(), tracing.AttrHolderProcess); !strings.HasPrefix(got, "billing") {
			z.Errorf("got process %q, want billing", got)
		}
	})
}

// A holder that has published its hold is followed by one that publishes nothing, like a Java
// process. The span names the one that has blocked the call for most of its wait.
func TestASpanNamesTheHolderThatCausedMostOfTheWait(t *testing.T) {
	t.Parallel()
	const second = "second:1000000000000001"
	for _, row := range []struct {
		change, wait time.Duration
		wantSecond   bool
	}{
		{550 * time.Millisecond, 2500 * time.Millisecond, true},
		{3 * time.Second, 12 * time.Second, true},
		{8 * time.Second, 12 * time.Second, false},
	} {
		redistest.RunVirtual(t, fmt.Sprint("a change after ", row.change), func(t *testing.T) {
			z, r := fixture.New(t), fixture.NewRecorder()
			want := z.MustLock(z.DirectClient(fixture.NewRecorder().Options()...).RLock("orders")).Owner()
			first := want
			if row.wantSecond {
				want = second
			}
			time.Sleep(fixture.LinkDelay) // until the holder has published its span
			time.AfterFunc(row.change, func() {
				z.Exec("HSET", "orders", second, 1)
				z.Exec("HDEL", "orders", first)
			})
			blocked := z.BlockedSpan(r, z.DirectClient(r.Options()...).RLock("orders"), row.wait)
			if got := holderOf(blocked); got != want || len(blocked.Links()) != 1 {
				z.Errorf("got the holder %q and %d links, want %q and one", got, len(blocked.Links()), want)
			}
		})
	}
}

// A no-op provider returns the parent's span context, which is not a lock.hold span. The
// client therefore sends no command to publish it in Redis.
func TestASpanThatIsNotRecordedIsNotPublished(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		commands := countPresenceCommands(z)
		ctx := trace.ContextWithRemoteSpanContext(z.Context(), trace.NewSpanContext(trace.SpanContextConfig{
			TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled,
		}))
		_, err := z.NewClient(z.RDB, holdfast.WithTracerProvider(noop.NewTracerProvider())).RLock("orders").Lock(ctx)
		if time.Sleep(fixture.LinkDelay); err != nil || commands.Load() > 0 {
			z.Errorf("got %v and %d extra commands, want neither", err, commands.Load())
		}
	})
}

// A client with an empty WithClientInfo holds one lock and waits for another, and sends
// no commands for client keys. Another client's waiter gets the holder's owner in its
// span, but neither a link nor a process.
func TestAHolderWithoutClientInfoPublishesNoSpan(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		commands := countPresenceCommands(z)
		holder, waiter := fixture.NewRecorder(), fixture.NewRecorder()
		anonymous := z.NewClient(z.RDB, holder.Options(holdfast.WithClientInfo(""))...)
		z.MustLock(z.DirectClient().RLock("users"))
		nested := z.HoldOuter(anonymous.RLock("orders")).WaitFor(z.Context(), anonymous.RLock("users"))
		blocked := z.BlockedSpan(waiter, z.DirectClient(waiter.Options()...).RLock("orders"), 4*fixture.LinkDelay)
		if len(blocked.Links()) > 0 || attributeOf(blocked.Attributes(), tracing.AttrHolderProcess) != "" || commands.Load() > 0 {
			z.Errorf("got links %v, attributes %v and %d commands, want no trace of the holder's process",
				blocked.Links(), blocked.Attributes(), commands.Load())
		}
		if got := attributeOf(blocked.Attributes(), tracing.AttrHolderOwner); got != nested.Outer.Owner() {
			z.Errorf("got owner %q, want %q", got, nested.Outer.Owner())
		}
	})
}

// Control characters and invalid UTF-8 are escaped. An oversized host and a malformed
// trace ID are ignored.
func TestForgedClientDataIsEscapedInSpans(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("HSET", "orders", "x:1000000000000001", 1)
		z.Exec("HSET", "holdfast_client:x", "name", "a\x1b[2J\xff\n", "host", strings.Repeat("h", 2000), "pid", 7,
			"holds", `[{"lock":"orders","owner":"x:1000000000000001","trace":"nonsense","span":"0123456789abcdef"}]`)
		r := fixture.NewRecorder()
		blocked := z.BlockedSpan(r, z.DirectClient(r.Options()...).RLock("orders"), fixture.LinkDelay)
		const want = `a\x1b[2J\xff\n (pid 7 on )`
		if got := attributeOf(blocked.Attributes(), tracing.AttrHolderProcess); got != want || len(blocked.Links()) > 0 {
			z.Errorf("got process %q and links %v, want %q and none", got, blocked.Links(), want)
		}
	})
}

// Holds of under a second and waits of under 200 ms are neither published nor looked up, even
// with tracing and deadlock detection enabled.
func TestShortHoldsAndWaitsCauseNoExtraCommand(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		commands := countPresenceCommands(z)
		c := z.NewClient(z.RDB, fixture.NewRecorder().Options(fixture.WithDetection)...)
		for range 4 {
			blocker := z.MustLock(c.RLock("b"))
			outer := z.HoldOuter(c.RLock("a"))
			time.Sleep(700 * time.Millisecond)
			nested := outer.WaitFor(z.Context(), c.RLock("b"))
			time.Sleep(190 * time.Millisecond)
			z.MustUnlock(blocker)
			z.Victims(nested)
		}
		time.Sleep(5 * time.Second)
		if got := commands.Load(); got > 0 {
			z.Errorf("got %d extra commands, want none", got)
		}
	})
}

// A traced wait of two minutes looks up the holder at growing intervals. It sends at most
// 35 commands for lookups and its own client key, and links to the holder only once.
func TestALongTracedWaitBacksOffItsHolderLookups(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		commands := countPresenceCommands(z)
		z.MustLock(z.DirectClient(fixture.NewRecorder().Options()...).RLock("orders"))
		r := fixture.NewRecorder()
		blocked := z.BlockedSpan(r, z.NewClient(z.RDB, r.Options()...).RLock("orders"), 2*time.Minute)
		// The waiter also refreshes its own client key, every 10 s.
		if got := commands.Load(); got == 0 || got > 35 || len(blocked.Links()) != 1 {
			z.Errorf("got %d commands and %d links, want at most 35 commands and one link", got, len(blocked.Links()))
		}
	})
}
