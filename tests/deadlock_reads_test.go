package tests

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// onlyInPipelines applies a hook only to commands in a pipeline.
type onlyInPipelines struct{ commandHook }

func (onlyInPipelines) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func TestDetectionAndLinksWorkBehindAKeyPrefixHook(t *testing.T) {
	t.Parallel()
	for name, hook := range map[string]redis.Hook{
		"for all commands":    keyPrefix("app:"),
		"for single commands": outsidePipelines{keyPrefix("app:")},
		"for pipelines":       onlyInPipelines{keyPrefix("app:")},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(z *hazard) {
				connect := func(opts ...holdfast.Option) *holdfast.Client {
					rdb := z.dial(z.server.Addr())
					rdb.AddHook(hook)
					return z.newClient(rdb, opts...)
				}
				open := exclusiveLocks["multi"]
				z.oneVictim(z.ring(open, connect(detects), connect(detects))...)

				r := newRecorder()
				z.mustLock(open(connect(newRecorder().options()...), "orders"))
				if links := z.blockedSpan(r, open(connect(r.options()...), "orders"), linkDelay).Links(); len(links) != 1 {
					z.Errorf("got links %v, want one", links)
				}
			})
		})
	}
}

// A replyMeter is a hook that adds up the approximate sizes of replies to plain scripts.
type replyMeter struct{ atomic.Int64 }

func (*replyMeter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (m *replyMeter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer m.count(cmd)
		return next(ctx, cmd)
	}
}

func (m *replyMeter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer m.count(cmds...)
		return next(ctx, cmds)
	}
}

func (m *replyMeter) count(cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		if script, ok := cmd.(*redis.Cmd); ok {
			m.Add(int64(len(fmt.Sprint(script.Val()))))
		}
	}
}

// Otherwise the traffic would grow with the square of the fleet.
func TestAWaiterDoesNotReadTheUnrelatedActivityOfAHoldersClient(t *testing.T) {
	virtually(t, func(z *hazard) {
		busy, r := z.direct(holdfast.WithClientID("billing")), newRecorder()
		z.mustLock(z.other)
		for i := range 100 {
			wait(z.mustLock(busy.RLock(fmt.Sprint("lock", i))).Context(z.Context()), busy.RLock("orders"))
		}
		rdb, received := z.dial(z.server.Addr()), new(replyMeter)
		rdb.AddHook(received)
		c := z.newClient(rdb, r.options(detects)...)
		outer := z.mustLock(c.RLock("outer"))
		time.Sleep(5 * time.Second)
		shorterList := min(len(z.clientField("calls")), len(z.clientField("holds")))

		_, err := c.RLock("lock50").Lock(outer.Context(z.Context()), holdfast.WithWait(linkDelay))
		z.want("Lock", err, holdfast.ErrNotAcquired)
		if got := int(received.Load()); got == 0 || got >= shorterList {
			z.Errorf("got %d bytes from Redis, want less than one list of %d", got, shorterList)
		}
	})
}

// The cycle passes twice through each client, so a walk reads their reports in parts.
func TestACycleThatAlternatesBetweenTwoClientsHasOneVictim(t *testing.T) {
	virtually(t, func(z *hazard) {
		a, b := z.direct(detects), z.direct(detects)
		z.oneVictim(z.ring(openPlain, a, b, a, b, a, b)...)
	})
}

// A panickingLogger panics at the message that contains text.
type panickingLogger struct {
	slog.Handler
	text     string
	panicked *atomic.Bool
}

func (panickingLogger) Enabled(context.Context, slog.Level) bool { return true }

func (l panickingLogger) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, l.text) {
		l.panicked.Store(true)
		panic("a bug in the logger")
	}
	return nil
}

func TestBackgroundWarningsSurviveAPanicInTheLogger(t *testing.T) {
	t.Parallel()
	for message, provoke := range map[string]func(*hazard, holdfast.Option){
		"client info disabled": func(z *hazard, logger holdfast.Option) {
			z.setRules([]string{"on", ">CHANGE-ME", "~shop:orders*", "allchannels", "+@all"})
			z.mustLock(z.asLocker(logger).RLock("orders"))
			time.Sleep(15 * time.Second)
		},
		"lock held for a long time": func(z *hazard, logger holdfast.Option) {
			c := z.direct(logger, holdfast.WithWatchdogTimeout(time.Hour))
			z.mustLock(c.RLock("orders"))
			time.Sleep(time.Hour - 5*time.Minute)
			wait(z.Context(), c.RLock("orders"))
			time.Sleep(10*time.Minute + time.Second)
		},
		"deadlock detection has no ACL permission": func(z *hazard, logger holdfast.Option) {
			z.setRules([]string{"on", ">CHANGE-ME", "allkeys", "allchannels", "+@all", "-hkeys"})
			z.stillWaiting(3*time.Second, z.ring(openPlain, z.asLocker(detects, logger), z.asLocker())...)
		},
	} {
		redistest.RunVirtual(t, message, func(t *testing.T) {
			logger := panickingLogger{slog.DiscardHandler, message, new(atomic.Bool)}
			if provoke(newHazard(t), holdfast.WithLogger(slog.New(logger))); !logger.panicked.Load() {
				t.Error("got no such warning, want one")
			}
		})
	}
}
