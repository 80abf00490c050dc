package deadlock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A go-redis hook prefixes the keys of all commands, of single ones or of pipelines. A
// deadlock of two multi locks still has one victim, and the span of a blocked call has
// one link, for the holder.
func TestDetectionAndLinksWorkBehindAKeyPrefixHook(t *testing.T) {
	t.Parallel()
	for name, hook := range map[string]redis.Hook{
		"for all commands":    fixture.KeyPrefix("app:"),
		"for single commands": redistest.Hook{Command: fixture.KeyPrefix("app:").Command},
		"for pipelines":       redistest.Hook{Pipeline: fixture.KeyPrefix("app:").Pipeline},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				connect := func(opts ...holdfast.Option) *holdfast.Client {
					rdb := z.Dial(z.Server.Addr())
					rdb.AddHook(hook)
					return z.NewClient(rdb, opts...)
				}
				open := fixture.ExclusiveLocks["multi"]
				wantOneVictim(z, startCycle(z, open, connect(fixture.WithDetection), connect(fixture.WithDetection))...)

				r := fixture.NewRecorder()
				z.MustLock(open(connect(fixture.NewRecorder().Options()...), "orders"))
				if links := z.BlockedSpan(r, open(connect(r.Options()...), "orders"), fixture.LinkDelay).Links(); len(links) != 1 {
					z.Errorf("got links %v, want one", links)
				}
			})
		})
	}
}

// A replyMeter is a hook that adds up the approximate sizes of replies to plain scripts.
type replyMeter struct{ atomic.Int64 }

func (m *replyMeter) count(send func() error, cmds ...redis.Cmder) error {
	err := send()
	for _, cmd := range cmds {
		if script, ok := cmd.(*redis.Cmd); ok {
			m.Add(int64(len(fmt.Sprint(script.Val()))))
		}
	}
	return err
}

// The holder's client publishes 100 holds and 100 waiting calls. A waiter for one of its
// locks times out, and must have received fewer bytes than either list has. Otherwise the
// traffic would grow with the square of the number of clients.
func TestAWaiterDoesNotReadTheUnrelatedActivityOfAHoldersClient(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		busy, r := z.DirectClient(holdfast.WithClientID("billing")), fixture.NewRecorder()
		z.MustLock(z.Other)
		for i := range 100 {
			fixture.StartWaiter(z.MustLock(busy.RLock(fmt.Sprint("lock", i))).Context(z.Context()), busy.RLock("orders"))
		}
		rdb, received := z.Dial(z.Server.Addr()), new(replyMeter)
		rdb.AddHook(redistest.Around(received.count))
		c := z.NewClient(rdb, r.Options(fixture.WithDetection)...)
		outer := z.MustLock(c.RLock("outer"))
		time.Sleep(5 * time.Second)
		shorterList := min(len(clientField(z, "calls")), len(clientField(z, "holds")))

		_, err := c.RLock("lock50").Lock(outer.Context(z.Context()), holdfast.WithWait(fixture.LinkDelay))
		z.WantError("Lock", err, holdfast.ErrNotAcquired)
		if got := int(received.Load()); got == 0 || got >= shorterList {
			z.Errorf("got %d bytes from Redis, want less than one list of %d", got, shorterList)
		}
	})
}

// A cycle of six calls passes three times through each client, so the detector reads
// their reports in parts. One call gets ErrDeadlock, and the others acquire.
func TestACycleThatAlternatesBetweenTwoClientsHasOneVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		a, b := z.DirectClient(fixture.WithDetection), z.DirectClient(fixture.WithDetection)
		wantOneVictim(z, startCycle(z, fixture.OpenPlain, a, b, a, b, a, b)...)
	})
}

// A go-redis hook panics once, in a command that the client sends in the background. A
// deadlock still has one victim, and a waiter still acquires after a ForceUnlock.
func TestBackgroundCommandsSurviveAPanicInAHook(t *testing.T) {
	t.Parallel()
	deadlock := func(z *fixture.Env, c *holdfast.Client) {
		wantOneVictim(z, startCycle(z, fixture.OpenPlain, c, z.DirectClient(holdfast.WithClientID("other")))...)
	}
	for name, test := range map[string]struct {
		command string // the hook panics at the first one that contains this
		provoke func(*fixture.Env, *holdfast.Client)
	}{
		"writing the client key": {" started ", deadlock},
		"following a chain":      {" calls 262144", deadlock},
		"looking up a span link": {"holdfast_client:other", func(z *fixture.Env, c *holdfast.Client) {
			z.MustLock(z.DirectClient(holdfast.WithClientID("other")).RLock("orders"))
			z.AwaitAndUnlock(fixture.DetectionLimit, forceUnlockLater(z, fixture.StartWaiter(z.Context(), c.RLock("orders")), z.DirectClient()))
		}},
		"announcing a force-unlock": {"publish redisson_lock__channel:{holdfast_freed}", func(z *fixture.Env, c *holdfast.Client) {
			z.MustLock(z.Other)
			z.AwaitAndUnlock(fixture.DetectionLimit, forceUnlockLater(z, fixture.StartWaiter(z.Context(), z.DirectClient().RLock("orders")), c))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				var panicked atomic.Bool
				rdb := z.Dial(z.Server.Addr())
				rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
					if strings.Contains(fmt.Sprintln(cmd.Args()...), test.command) && !panicked.Swap(true) {
						panic("a bug in the hook")
					}
					return nil
				}))
				if test.provoke(z, z.NewClient(rdb, fixture.NewRecorder().Options(fixture.WithDetection)...)); !panicked.Load() {
					z.Error("got no panic, want one")
				}
			})
		})
	}
}

// forceUnlockLater lets w wait for a while, and then makes c release the lock "orders".
func forceUnlockLater(z *fixture.Env, w *fixture.Waiter, c *holdfast.Client) *fixture.Waiter {
	time.Sleep(fixture.LinkDelay)
	_, err := c.RLock("orders").ForceUnlock(z.Ctx())
	z.WantError("ForceUnlock", err, nil)
	return w
}

// Without rule 8 of docs/security.md (HKEYS), spans have no links, and detection is
// reported by Check and by one warning. Once the rule is added, both work.
func TestDetectionAndLinksNeedOnlyTheirDocumentedACLRule(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var log fixture.Log
		clients := func(opts ...holdfast.Option) []*holdfast.Client {
			return []*holdfast.Client{newACLClient(z, append(opts, holdfast.WithLogger(log.Logger()))...), newACLClient(z, opts...)}
		}
		minimal := slices.Concat(fixture.DocumentedACL(z.T, fixture.ServerACL), fixture.DocumentedACL(z.T, fixture.AdvisoryQueueACL))
		setACLRules(z, minimal)

		r := fixture.NewRecorder()
		traced := clients(r.Options()...)
		z.WantError("Check without detection", traced[0].Check(z.Ctx()), nil)
		z.MustLock(traced[1].RLock("orders"))
		before := len(log.Text(z))
		if links := z.BlockedSpan(r, traced[0].RLock("orders"), fixture.LinkDelay).Links(); len(links) > 0 || len(log.Text(z)) > before {
			z.Errorf("without HKEYS: got links %v and the log %s, want neither", links, log.Text(z))
		}

		detecting := clients(fixture.WithDetection)
		if err := detecting[0].Check(z.Ctx()); !strings.Contains(fmt.Sprint(err), "deadlock detection: ") {
			z.Errorf("Check without HKEYS: got %v, want a finding about deadlock detection", err)
		}
		calls := startCycle(z, fixture.OpenPlain, detecting...)
		wantStillWaiting(z, fixture.DetectionLimit, calls...)
		if lines := log.Lines(z, "holdfast: deadlock detection has no ACL permission to read a lock or a client key"); len(lines) != 1 {
			z.Errorf("got %d warnings, want 1", len(lines))
		}

		setACLRules(z, slices.Concat(minimal, fixture.DocumentedACL(z.T, fixture.OwnerOfACL)))
		wantOneVictim(z, calls...)
		z.WantError("Check", detecting[0].Check(z.Ctx()), nil)
		r = fixture.NewRecorder()
		if links := z.BlockedSpan(r, newACLClient(z, r.Options()...).RLock("orders"), fixture.LinkDelay).Links(); len(links) != 1 {
			z.Errorf("got links %v, want one", links)
		}
	})
}

// setACLRules sets the rules of the user "locker". It keeps that user's connections.
func setACLRules(z *fixture.Env, rules []string) {
	fixture.SetUser(z.T, []*redistest.Server{z.Server}, rules)
}

// newACLClient returns a client of the user and prefix in docs/security.md.
func newACLClient(z *fixture.Env, opts ...holdfast.Option) *holdfast.Client {
	rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
	return z.NewClient(rdb, append(opts, holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))...)
}
