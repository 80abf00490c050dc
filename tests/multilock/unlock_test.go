package multilock_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A dead server uses up Unlock's whole timeout. The eight members that reply slowly
// meanwhile must not appear in the error. They are released.
func TestAFailedUnlockNamesOnlyTheUnreachableMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		dead, server := redistest.Start(t), redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		c := groups.NewClient(t, dead.Addr())
		members := []holdfast.Lock{c.RLock("dead")}
		for i := range 8 { // separate clients, so that the releases are separate calls
			c := groups.NewClientWithTimeout(t, proxy.Addr(), 5*time.Second)
			members = append(members, c.RLock(fmt.Sprint("m", i)))
		}
		h := groups.MustLock(t, c.MultiLock(members...))
		dead.Kill()
		proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Runs("rlock.release") {
				return faultproxy.DelayReply(1500 * time.Millisecond) // the dead server fails first
			}
			return faultproxy.Pass
		})
		err := h.Unlock(groups.TestContext(t))
		groups.WantErrText(t, "Unlock", err, `member "dead" on 127.0.0.1:`)
		for i := range 8 {
			if name := fmt.Sprintf("member %q on ", fmt.Sprint("m", i)); err != nil && strings.Contains(err.Error(), name) {
				t.Errorf("Unlock: got %v, want it not to contain %q", err, name)
			}
		}
		groups.AwaitEmpty(t, server)
	})
}

// An owner's operations run one at a time, so a stalled reentry of one member delays that
// member's release. It must not delay the others. A multi lock's Unlock succeeds once the
// reentry resumes, and the reentry keeps its member.
func TestAStalledReentryDoesNotDelayTheReleaseOfOtherMembers(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		h := groups.MustLock(t, f.a.MultiLock(f.b.RLock("b"), f.a.RLock("a")))
		inner := groups.StallReentry(t, f.proxy, f.b.RLock("b"), h)
		unlocked := groups.UnlockAsync(h)
		redistest.Eventually(t, 2*time.Second, "the other member is released", func() bool { return groups.CountKeys(t, f.first, "a") == 0 })
		inner.Resume()
		groups.WantErr(t, "Unlock", <-unlocked, nil)
		groups.WantErr(t, "the reentry", <-inner.Ended, nil)
		if n := groups.CountKeys(t, f.second, "b"); n != 1 {
			t.Errorf("got %d keys, want 1 for the reentry", n)
		}
		groups.MustUnlock(t, inner.Hold)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// Members are lost after Unlock has found the hold alive, but before it releases
// anything. Unlock returns an ErrLost that names a member, and frees the remaining
// members. Err then returns ErrLost, and a second Unlock returns nil.
func TestALossJustBeforeTheReleaseMakesUnlockReturnErrLost(t *testing.T) {
	for kind, group := range map[string]func(*holdfast.Client, ...holdfast.Lock) holdfast.Lock{
		"multi": (*holdfast.Client).MultiLock,
		"red":   (*holdfast.Client).RedLock,
	} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			lose := func() {}
			provider := spanStartHook{onStart: func(span string) {
				if span == "lock.release" {
					lose()
				}
			}}
			var servers []*redistest.Server
			var members []holdfast.Lock
			var first *holdfast.Client
			for range 3 {
				s := redistest.Start(t)
				c := groups.NewClient(t, s.Addr(), holdfast.WithTracerProvider(provider))
				if first == nil {
					first = c
				}
				servers, members = append(servers, s), append(members, c.RLock("orders"))
			}
			h := groups.MustLock(t, group(first, members...))
			for _, s := range servers {
				redistest.Eventually(t, 2*time.Second, "all members have joined", func() bool { return groups.CountKeys(t, s, "orders") == 1 })
			}
			var reentries []holdfast.Hold // reentries, through which the loss is detected
			for _, m := range members[:2] {
				reentries = append(reentries, groups.MustLockWith(t, h.Context(groups.TestContext(t)), m))
			}
			lose = func() {
				lose = func() {}
				for i, inner := range reentries {
					servers[i].Do(groups.TestContext(t), "DEL", "orders")
					groups.WantErr(t, "Extend", inner.Extend(groups.TestContext(t), time.Minute), holdfast.ErrLost)
				}
			}
			err := h.Unlock(groups.TestContext(t))
			groups.WantErr(t, "Unlock", err, holdfast.ErrLost)
			groups.WantErrText(t, "Unlock", err, `member "orders"`)
			groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
			groups.WantErr(t, "a second Unlock", h.Unlock(groups.TestContext(t)), nil)
			groups.AwaitEmpty(t, servers...)
		})
	}
}

// A spanStartHook is a tracer provider that calls onStart when a span starts.
type spanStartHook struct {
	noop.TracerProvider
	onStart func(span string)
}

type spanStartTracer struct {
	noop.Tracer
	onStart func(span string)
}

func (s spanStartHook) Tracer(string, ...trace.TracerOption) trace.Tracer {
	return spanStartTracer{onStart: s.onStart}
}

func (s spanStartTracer) Start(ctx context.Context, span string, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	s.onStart(span)
	return s.Tracer.Start(ctx, span, opts...)
}
