package locktest

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/hostfault"
)

// A holdOpener returns the acquireFunc for a name. The results for one name conflict.
type holdOpener func(f *fixture, clients []*holdfast.Client, name string) acquireFunc

func openLock(f *fixture, clients []*holdfast.Client, name string) acquireFunc {
	return f.lockOf(clients, name).Lock
}

// hostCode lists the application's code that a client calls, except for hooks. Each function
// returns the options that make it pass a gate.
var hostCode = []struct {
	name    string
	options func(g *hostfault.Gate) []holdfast.Option
}{
	{"logger", func(g *hostfault.Gate) []holdfast.Option { return []holdfast.Option{g.Logger(slog.DiscardHandler)} }},
	{"span exporter", func(g *hostfault.Gate) []holdfast.Option { return []holdfast.Option{g.Exporter()} }},
	{"span processor", func(g *hostfault.Gate) []holdfast.Option { return []holdfast.Option{g.SpanStart()} }},
	{"meter", func(g *hostfault.Gate) []holdfast.Option { return []holdfast.Option{g.Meter(noop.NewMeterProvider())} }},
	{"function for metric names", (*hostfault.Gate).MetricNames},
	{"retry policy", func(g *hostfault.Gate) []holdfast.Option { return []holdfast.Option{g.Retry()} }},
	{"context", nil}, // those of the calls pass the gate instead
}

// hostFaults returns the scenarios in which the application's code blocks forever. what names
// the holds.
func hostFaults(what string, open holdOpener) (scenarios []scenario) {
	for _, code := range hostCode {
		scenarios = append(scenarios, scenario{
			fmt.Sprintf("a blocked %s does not stop the renewal, expiry or release of %s", code.name, what),
			func(f *fixture) { survivesBlockedCode(f, open, code.options) },
		})
	}
	return append(scenarios, scenario{
		fmt.Sprintf("a blocked hook does not delay the loss of %s", what),
		func(f *fixture) { survivesBlockedHook(f, open) },
	})
}

// survivesBlockedCode never calls Hold.Err while it waits for a loss, because that checks the
// clock itself and would hide a stalled watchdog.
func survivesBlockedCode(f *fixture, open holdOpener, options func(*hostfault.Gate) []holdfast.Option) {
	gate, ctx, opts := new(hostfault.Gate), f.Context(), []holdfast.Option{f.withShortLease()}
	defer gate.Open()
	if options != nil {
		opts = append(opts, options(gate)...)
	} else {
		ctx = gate.Context(ctx)
	}
	kept, expiring, released := f.name(), f.name(), f.name()
	var refusals atomic.Int32
	mine, theirs := f.clientsWithHook(refuse(released, &refusals), opts...), f.clients()
	acquire := func(name string, opts ...holdfast.AcquireOption) holdfast.Hold {
		h, err := open(f, mine, name)(ctx, opts...)
		if err != nil {
			f.Fatalf("acquiring: %v", err)
		}
		return h
	}
	keptWork := acquire(kept).Context(ctx)
	releasedHold := acquire(released, holdfast.WithLease(time.Hour))
	expiringHold := acquire(expiring, holdfast.WithLease(f.lease()))
	expiringWork := []context.Context{expiringHold.Context(ctx), expiringHold.Context(ctx)}

	gate.Block()
	stuck := open(f, mine, f.name())
	go func() {
		if h, err := stuck(ctx); err == nil {
			_ = h.Unlock(ctx)
		}
	}()
	for _, work := range expiringWork {
		f.await(f.lease(), "the context of the expired hold is done", work.Done())
		f.wantErr("its cause", context.Cause(work), holdfast.ErrLost)
	}
	_, err := open(f, theirs, kept)(f.ctx(), holdfast.WithWait(f.lease()))
	f.wantErr("waiting for the renewed hold", err, holdfast.ErrNotAcquired)
	f.wantErr("its context", context.Cause(keptWork), nil)

	refusals.Store(1) // so that Unlock needs the retry policy
	go func() { _ = releasedHold.Unlock(ctx) }()
	h, err := open(f, theirs, released)(f.Context(), holdfast.WithWait(redistest.Limit(4*time.Second+f.wakeUpDelay())))
	if err != nil {
		f.Fatalf("waiting for the released hold: %v", err)
	}
	f.mustUnlock(h)

	closed := make(chan struct{})
	go func() {
		defer close(closed)
		for _, c := range mine {
			_ = c.Close()
		}
	}()
	f.await(time.Duration(len(mine))*3200*time.Millisecond, "Close returns", closed)
	f.wantErr("the renewed hold's context after Close", context.Cause(keptWork), holdfast.ErrClosed)
}

// wakeUpDelay returns how late a waiter may notice a release.
func (f *fixture) wakeUpDelay() time.Duration {
	if f.backend.NoPubSub {
		return 5 * time.Second
	}
	return 0
}

// refuse returns a hook that fails commands for the lock name while left is positive.
func refuse(name string, left *atomic.Int32) redis.Hook {
	return redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		if left.Load() > 0 && strings.Contains(fmt.Sprint(cmds), name) && left.Add(-1) >= 0 {
			return redis.ErrPoolTimeout
		}
		return send()
	})
}

// survivesBlockedHook blocks every command after the acquires, and HELLO from the start,
// so that the publish mode stays unknown on a plain client. The watchdog must not wait
// for that mode when it releases the members of a lost quorum hold.
func survivesBlockedHook(f *fixture, open holdOpener) {
	gate, hello := new(hostfault.Gate), new(hostfault.Gate)
	defer gate.Open()
	defer hello.Open()
	if f.backend.Virtual && f.backend.Connect == nil {
		hello.Block()
	}
	mine := f.clientsWithHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		_, handshake := cmds[0].(*redis.MapStringInterfaceCmd) // go-redis's own HELLO
		if strings.EqualFold(cmds[0].Name(), "hello") && !handshake {
			hello.Pass()
		}
		gate.Pass()
		return send()
	}), f.withShortLease())
	var work []context.Context
	for range 4 {
		h, err := open(f, mine, f.name())(f.ctx())
		if err != nil {
			f.Fatalf("acquiring: %v", err)
		}
		work = append(work, h.Context(f.Context()))
	}
	gate.Block()
	deadline := time.Now().Add(f.lease())
	for _, ctx := range work {
		f.await(time.Until(deadline), "the hold's context is done", ctx.Done())
		f.wantErr("its cause", context.Cause(ctx), holdfast.ErrLost)
	}
}
