package tests

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tracing"
)

// linkDelay is how long a wait must last to be sure of a link.
const linkDelay = 3*time.Second + slack

// ended returns the ended spans with the given name.
func (r recorder) ended(name string) []sdktrace.ReadOnlySpan {
	return slices.DeleteFunc(r.spans.Ended(), func(s sdktrace.ReadOnlySpan) bool { return s.Name() != name })
}

func attributeOf(attributes []attribute.KeyValue, key attribute.Key) string {
	set := attribute.NewSet(attributes...)
	value, _ := set.Value(key)
	return value.AsString()
}

// blockedSpan waits for l until the wait times out, and returns the span of that call.
func (z *hazard) blockedSpan(r recorder, l holdfast.Lock, wait time.Duration) sdktrace.ReadOnlySpan {
	z.Helper()
	_, err := l.Lock(context.Background(), holdfast.WithWait(wait))
	z.want("Lock", err, holdfast.ErrNotAcquired)
	spans := r.ended(tracing.SpanAcquire)
	return spans[len(spans)-1]
}

// countPresenceCommands counts the commands through the proxy that write or read a client
// key or the owners of a lock. Unlike lock operations, the last has no arguments.
func (z *hazard) countPresenceCommands() *atomic.Int64 {
	var n atomic.Int64
	z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "EVALSHA" && (len(c.Args) == 3 || strings.Contains(c.Args[2], "holdfast_client:")) {
			n.Add(1)
		}
		return faultproxy.Pass
	})
	return &n
}

func TestAWaitersSpanLinksToTheHoldersTrace(t *testing.T) {
	t.Parallel()
	for kind, open := range exclusiveLocks {
		t.Run(kind, func(t *testing.T) {
			virtually(t, func(z *hazard) {
				holder, waiter := newRecorder(), newRecorder()
				hold := z.mustLock(open(z.direct(holder.options(holdfast.WithClientInfo("billing"))...), "orders"))
				blocked := z.blockedSpan(waiter, open(z.direct(waiter.options()...), "orders"), linkDelay)
				z.mustUnlock(hold)

				want, links := holder.ended(tracing.SpanHold)[0].SpanContext(), blocked.Links()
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
	virtually(t, func(z *hazard) {
		r := newRecorder()
		rw := z.direct(r.options()...).ReadWriteLock("orders")
		for range 12 {
			z.mustLock(rw.ReadLock())
		}
		if got := len(z.blockedSpan(r, rw.WriteLock(), 2*linkDelay).Links()); got != 10 {
			z.Errorf("got %d links, want 10", got)
		}
	})
}

func TestAnUnknownHolderDoesNotReplaceAKnownOne(t *testing.T) {
	virtually(t, func(z *hazard) {
		r := newRecorder()
		rw := z.direct(r.options(holdfast.WithClientInfo("billing"))...).ReadWriteLock("orders")
		z.mustLock(rw.ReadLock())
		z.mustLock(z.direct(holdfast.WithClientInfo("")).ReadWriteLock("orders").ReadLock())
		blocked := z.blockedSpan(r, rw.WriteLock(), 2*linkDelay)
		if got := attributeOf(blocked.Attributes(), tracing.AttrHolderProcess); !strings.HasPrefix(got, "billing") {
			z.Errorf("got process %q, want billing", got)
		}
	})
}

// A no-op provider returns the parent's span context, which is not a lock.hold span.
func TestASpanThatIsNotRecordedIsNotPublished(t *testing.T) {
	virtually(t, func(z *hazard) {
		commands := z.countPresenceCommands()
		ctx := trace.ContextWithRemoteSpanContext(z.Context(), trace.NewSpanContext(trace.SpanContextConfig{
			TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled,
		}))
		_, err := z.newClient(z.rdb, holdfast.WithTracerProvider(noop.NewTracerProvider())).RLock("orders").Lock(ctx)
		if time.Sleep(linkDelay); err != nil || commands.Load() > 0 {
			z.Errorf("got %v and %d extra commands, want neither", err, commands.Load())
		}
	})
}

func TestAHolderWithoutClientInfoPublishesNoSpan(t *testing.T) {
	virtually(t, func(z *hazard) {
		commands := z.countPresenceCommands()
		holder, waiter := newRecorder(), newRecorder()
		silent := z.newClient(z.rdb, holder.options(holdfast.WithClientInfo(""))...)
		z.mustLock(z.direct().RLock("users"))
		nested := z.holdOuter(silent.RLock("orders")).waitFor(z.Context(), silent.RLock("users"))
		blocked := z.blockedSpan(waiter, z.direct(waiter.options()...).RLock("orders"), 4*linkDelay)
		if len(blocked.Links()) > 0 || attributeOf(blocked.Attributes(), tracing.AttrHolderProcess) != "" || commands.Load() > 0 {
			z.Errorf("got links %v, attributes %v and %d commands, want no trace of the holder's process",
				blocked.Links(), blocked.Attributes(), commands.Load())
		}
		if got := attributeOf(blocked.Attributes(), tracing.AttrHolderOwner); got != nested.outer.Owner() {
			z.Errorf("got owner %q, want %q", got, nested.outer.Owner())
		}
	})
}

func TestForgedClientDataIsEscapedInSpans(t *testing.T) {
	virtually(t, func(z *hazard) {
		z.redis("HSET", "orders", "x:1", 1)
		z.redis("HSET", "holdfast_client:x", "name", "a\x1b[2J\xff\n", "host", strings.Repeat("h", 2000), "pid", 7,
			"holds", `[{"lock":"orders","owner":"x:1","trace":"nonsense","span":"0123456789abcdef"}]`)
		r := newRecorder()
		blocked := z.blockedSpan(r, z.direct(r.options()...).RLock("orders"), linkDelay)
		const want = `a\x1b[2J\xff\n (pid 7 on )`
		if got := attributeOf(blocked.Attributes(), tracing.AttrHolderProcess); got != want || len(blocked.Links()) > 0 {
			z.Errorf("got process %q and links %v, want %q and none", got, blocked.Links(), want)
		}
	})
}

func TestShortHoldsAndWaitsCauseNoExtraCommand(t *testing.T) {
	virtually(t, func(z *hazard) {
		commands := z.countPresenceCommands()
		c := z.newClient(z.rdb, newRecorder().options(detects)...)
		for range 4 {
			blocker := z.mustLock(c.RLock("b"))
			nested := z.holdOuter(c.RLock("a")).waitFor(z.Context(), c.RLock("b"))
			time.Sleep(900 * time.Millisecond)
			z.mustUnlock(blocker)
			z.victims(nested)
		}
		time.Sleep(5 * time.Second)
		if got := commands.Load(); got > 0 {
			z.Errorf("got %d extra commands, want none", got)
		}
	})
}

func TestALongTracedWaitLooksUpItsHolderLessAndLessOften(t *testing.T) {
	virtually(t, func(z *hazard) {
		commands := z.countPresenceCommands()
		z.mustLock(z.direct(newRecorder().options()...).RLock("orders"))
		r := newRecorder()
		blocked := z.blockedSpan(r, z.newClient(z.rdb, r.options()...).RLock("orders"), 2*time.Minute)
		// The waiter also refreshes its own client key, every 10 s.
		if got := commands.Load(); got == 0 || got > 35 || len(blocked.Links()) != 1 {
			z.Errorf("got %d commands and %d links, want at most 35 commands and one link", got, len(blocked.Links()))
		}
	})
}

func TestDetectionAndLinksUnderTheDocumentedACL(t *testing.T) {
	virtually(t, func(z *hazard) {
		var log journal
		clients := func(opts ...holdfast.Option) []*holdfast.Client {
			return []*holdfast.Client{z.asLocker(append(opts, holdfast.WithLogger(log.logger()))...), z.asLocker(opts...)}
		}
		minimal := slices.Concat(documentedACL(z.T, 1), documentedACL(z.T, 9))
		z.setRules(minimal)

		r := newRecorder()
		traced := clients(r.options()...)
		z.want("Check without detection", traced[0].Check(z.ctx()), nil)
		z.mustLock(traced[1].RLock("orders"))
		before := log.text.Len()
		if links := z.blockedSpan(r, traced[0].RLock("orders"), linkDelay).Links(); len(links) > 0 || log.text.Len() > before {
			z.Errorf("without HKEYS: got links %v and the log %s, want neither", links, log.text.String())
		}

		detecting := clients(detects)
		if err := detecting[0].Check(z.ctx()); !strings.Contains(fmt.Sprint(err), "deadlock detection: ") {
			z.Errorf("Check without HKEYS: got %v, want a finding about deadlock detection", err)
		}
		calls := z.ring(openPlain, detecting...)
		z.stillWaiting(detectionLimit, calls...)
		if lines := log.lines(z, "holdfast: deadlock detection has no ACL permission to read a lock or a client key"); len(lines) != 1 {
			z.Errorf("got %d warnings, want 1", len(lines))
		}

		z.setRules(slices.Concat(minimal, documentedACL(z.T, 8)))
		z.oneVictim(calls...)
		z.want("Check", detecting[0].Check(z.ctx()), nil)
		r = newRecorder()
		if links := z.blockedSpan(r, z.asLocker(r.options()...).RLock("orders"), linkDelay).Links(); len(links) != 1 {
			z.Errorf("got links %v, want one", links)
		}
	})
}

// setRules sets the rules of the user "locker". It keeps that user's connections.
func (z *hazard) setRules(rules []string) { setUser(z.T, []*redistest.Server{z.server}, rules) }

// asLocker returns a client of the user and prefix in docs/security.md.
func (z *hazard) asLocker(opts ...holdfast.Option) *holdfast.Client {
	rdb := z.dial(z.server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
	return z.newClient(rdb, append(opts, holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))...)
}
