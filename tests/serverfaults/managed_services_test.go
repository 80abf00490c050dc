package serverfaults

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// connectEditingScripts stands in for a managed service. The server gets each script as edit
// returns it, and so never has the digest of an edited one.
func connectEditingScripts(z *fixture.Env, edit func(source string) string, opts ...holdfast.Option) *holdfast.Client {
	z.Exec("SCRIPT", "FLUSH")
	rdb := z.Dial(z.Server.Addr())
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		for _, cmd := range cmds {
			if cmd.Name() == "eval" {
				cmd.Args()[1] = edit(cmd.Args()[1].(string))
			}
		}
		return send()
	}))
	return z.NewClient(rdb, opts...)
}

// wantPermanent fails the test unless call fails immediately, with an error that has words and
// does not look like an outage.
func wantPermanent(z *fixture.Env, op string, call func() error, words ...string) {
	z.Helper()
	start := time.Now()
	err := call()
	z.WantWithin(time.Second, op, start)
	if err == nil || errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrNotAcquired) {
		z.Fatalf("%s: got %v, want a permanent error", op, err)
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			z.Errorf("%s: got %q, want it to contain %q", op, err, word)
		}
	}
}

func doNothing(context.Context) error { return nil }

func TestAProxyThatRejectsTheScriptsIsNoOutage(t *testing.T) {
	const reply = "bad lua script for redis cluster, first parameter of redis.call/redis.pcall must be a single literal string"
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := connectEditingScripts(z, func(string) string { return "return redis.error_reply('ERR " + reply + "')" })
		for op, call := range map[string]func() error{
			"Check":        func() error { return c.Check(z.Ctx()) },
			"a plain lock": func() error { return c.RLock("orders").Do(z.Ctx(), doNothing) },
			"a fair lock":  func() error { return c.FairLock("tickets").Do(z.Ctx(), doNothing) },
			"a multi lock": func() error { return c.MultiLock(c.RLock("a"), c.RLock("b")).Do(z.Ctx(), doNothing) },
			"a limiter":    func() error { return c.RateLimiter("payments", 1, time.Second).Acquire(z.Ctx(), 1) },
		} {
			wantPermanent(z, op, call, reply, "script_check_enable")
		}
	})
}

// Redis itself refuses MULTI in a script with the error that such a service returns for TIME.
func TestErrorsNameTIMEIfScriptsMayNotCallIt(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var log fixture.Log
		c := connectEditingScripts(z, strings.NewReplacer("'TIME'", "'MULTI'").Replace, holdfast.WithLogger(log.Logger()))
		z.WantError("Check with plain locks", c.Check(z.Ctx()), nil)
		if text := log.Text(z); !strings.Contains(text, "advisory queue") || !strings.Contains(text, "TIME") {
			z.Errorf("got the log %s, want a warning that the advisory queue needs TIME", text)
		}
		z.WantError("a multi lock", c.MultiLock(c.RLock("a"), c.RLock("b")).Do(z.Ctx(), doNothing), nil)

		one := holdfast.WithInitialPermits(1)
		for op, call := range map[string]func() error{
			"a fair lock":        func() error { return c.FairLock("tickets").Do(z.Ctx(), doNothing) },
			"a fenced lock":      func() error { return c.FencedLock("account").Do(z.Ctx(), doNothing) },
			"a semaphore":        func() error { return c.Semaphore("gpus", one).Do(z.Ctx(), 1, doNothing) },
			"a permit semaphore": func() error { return c.PermitSemaphore("licenses", one).Do(z.Ctx(), 1, doNothing) },
			"a limiter":          func() error { return c.RateLimiter("payments", 1, time.Second).Acquire(z.Ctx(), 1) },
		} {
			wantPermanent(z, op, call, "TIME")
		}
		wantPermanent(z, "Check with all types", func() error { return c.Check(z.Ctx()) }, "TIME")
	})
}

func TestTheFailoverOptionsNameTheCommandsThatScriptsMustCall(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"TIME", "INFO"} {
		redistest.RunVirtual(t, command, func(t *testing.T) {
			z := fixture.New(t)
			c := connectEditingScripts(z, strings.NewReplacer("call('"+command+"'", "call('MULTI'", ", 'replication')", ")").Replace, fixture.WithDelay)
			wantPermanent(z, "Do", func() error { return c.RLock("orders").Do(z.Ctx(), doNothing) }, "WithRecoveryDelay", command)
			wantPermanent(z, "Check", func() error { return c.Check(z.Ctx()) }, "WithRecoveryDelay", command)
		})
	}
}
