package tests

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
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

func TestBackgroundCommandsSurviveAPanicInAHook(t *testing.T) {
	t.Parallel()
	deadlock := func(z *hazard, c *holdfast.Client) {
		z.oneVictim(z.ring(openPlain, c, z.direct(holdfast.WithClientID("other")))...)
	}
	for name, test := range map[string]struct {
		command string // the hook panics at the first one that contains this
		provoke func(*hazard, *holdfast.Client)
	}{
		"writing the client key": {" started ", deadlock},
		"following a chain":      {" calls 262144", deadlock},
		"looking for a link": {"holdfast_client:other", func(z *hazard, c *holdfast.Client) {
			z.mustLock(z.direct(holdfast.WithClientID("other")).RLock("orders"))
			z.gets(detectionLimit, z.afterForceUnlock(wait(z.Context(), c.RLock("orders")), z.direct()))
		}},
		"announcing a force-unlock": {"publish redisson_lock__channel:{holdfast_freed}", func(z *hazard, c *holdfast.Client) {
			z.mustLock(z.other)
			z.gets(detectionLimit, z.afterForceUnlock(wait(z.Context(), z.direct().RLock("orders")), c))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(z *hazard) {
				var panicked atomic.Bool
				rdb := z.dial(z.server.Addr())
				rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
					if strings.Contains(fmt.Sprintln(cmd.Args()...), test.command) && !panicked.Swap(true) {
						panic("a bug in the hook")
					}
					return nil
				}))
				if test.provoke(z, z.newClient(rdb, newRecorder().options(detects)...)); !panicked.Load() {
					z.Error("got no panic, want one")
				}
			})
		})
	}
}

// afterForceUnlock lets w wait for a while, and then makes c release the lock "orders".
func (z *hazard) afterForceUnlock(w *waiter, c *holdfast.Client) *waiter {
	time.Sleep(linkDelay)
	_, err := c.RLock("orders").ForceUnlock(z.ctx())
	z.want("ForceUnlock", err, nil)
	return w
}
