package holds

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// New returns an error and no client for a nil Redis client of any type, a redis.Ring, a
// nil option, an invalid option value and a UUID as the client ID. The error for an
// invalid value names the option.
func TestNewRejectsUnusableRedisClientsAndInvalidOptions(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{})
	defer ring.Close()
	for name, rdb := range map[string]redis.UniversalClient{
		"nil":                       nil,
		"a nil *redis.Client":       (*redis.Client)(nil),
		"a nil *ClusterClient":      (*redis.ClusterClient)(nil),
		"a *redis.Ring":             ring,
		"a nil *redis.Ring":         (*redis.Ring)(nil),
		"an interface around a nil": redis.UniversalClient((*redis.Client)(nil)),
	} {
		if c, err := holdfast.New(rdb); err == nil || c != nil {
			t.Errorf("New of %s: got %v, %v, want an error", name, c, err)
		}
	}
	rdb := redistest.NewClient(&redis.Options{
		Dialer: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("this test has no server")
		},
	})
	defer rdb.Close()
	for name, opts := range map[string][]holdfast.Option{
		"a nil option":     {nil},
		"WatchdogTimeout":  {holdfast.WithWatchdogTimeout(time.Millisecond)},
		"WithLogger":       {holdfast.WithLogger(nil)},
		"WithRetry":        {holdfast.WithRetry(nil)},
		"WithNameMapper":   {holdfast.WithNameMapper(nil)},
		"WithClientID":     {holdfast.WithClientID("a b")},
		"a version-4 UUID": {holdfast.WithClientID("6e3d30b7-83b1-433a-9335-5e8b9916d3ac")},
	} {
		c, err := holdfast.New(rdb, opts...)
		if err == nil || c != nil {
			t.Errorf("%s: got %v, %v, want an error", name, c, err)
		} else if strings.HasPrefix(name, "W") && !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %q, want it to name the option", name, err)
		}
	}
}

// Check and the operations of its locks fail with "the client is nil", and Do does not
// call its function. Name still works, and Close returns nil.
func TestANilOrZeroClientReturnsErrorsInsteadOfPanicking(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const message = "the client is nil"
		for name, c := range map[string]*holdfast.Client{"a nil *Client": nil, "a zero Client": {}} {
			for kind, l := range map[string]holdfast.Lock{"RLock": c.RLock("orders"), "FairLock": c.FairLock("orders")} {
				for op, call := range map[string]func() error{
					"Lock":    func() error { _, err := l.Lock(z.Ctx()); return err },
					"TryLock": func() error { _, err := l.TryLock(z.Ctx(), 0, 0); return err },
					"Do": func() error {
						return l.Do(z.Ctx(), func(context.Context) error { z.Error("Do called its function"); return nil })
					},
					"ForceUnlock":  func() error { _, err := l.ForceUnlock(z.Ctx()); return err },
					"IsLocked":     func() error { _, err := l.IsLocked(z.Ctx()); return err },
					"IsHeld":       func() error { _, err := l.IsHeld(z.Ctx()); return err },
					"HoldCount":    func() error { _, err := l.HoldCount(z.Ctx()); return err },
					"RemainingTTL": func() error { _, err := l.RemainingTTL(z.Ctx()); return err },
				} {
					z.WantRefusal(kind+" of "+name+": "+op, call(), message)
				}
				if l.Name() != "orders" {
					z.Errorf("%s of %s: got the name %q, want orders", kind, name, l.Name())
				}
			}
			if err := c.Check(z.Ctx()); err == nil || !strings.Contains(err.Error(), message) {
				z.Errorf("Check of %s: got %v, want an error that contains %q", name, err, message)
			}
			z.WantError("Close of "+name, c.Close(), nil)
		}
	})
}

// A nil context, function or option is an error. The exceptions are Hold.Context and
// Unlock, which accept a nil context.
func TestNilArgumentsCauseErrorsInsteadOfPanics(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Lock)
		var nilCtx context.Context
		for op, call := range map[string]func() error{
			"Lock":             func() error { _, err := z.Lock.Lock(nilCtx); return err },
			"TryLock":          func() error { _, err := z.Lock.TryLock(nilCtx, 0, 0); return err },
			"IsLocked":         func() error { _, err := z.Lock.IsLocked(nilCtx); return err },
			"IsHeld":           func() error { _, err := z.Lock.IsHeld(nilCtx); return err },
			"ForceUnlock":      func() error { _, err := z.Lock.ForceUnlock(nilCtx); return err },
			"Extend":           func() error { return h.Extend(nilCtx, time.Second) },
			"Check":            func() error { return z.Client.Check(nilCtx) },
			"Do without fn":    func() error { return z.Lock.Do(z.Ctx(), nil) },
			"a nil option":     func() error { _, err := z.Lock.Lock(z.Ctx(), nil); return err },
			"a nil LockOption": func() error { _, err := z.Client.RLock("orders", nil).Lock(z.Ctx()); return err },
		} {
			if call() == nil {
				z.Errorf("%s: got no error, want one", op)
			}
		}
		z.WantError("Context with a nil parent", h.Context(nilCtx).Err(), nil)
		z.WantError("Unlock with a nil context", h.Unlock(nilCtx), nil)
		z.AwaitFree(fixture.Slack)
	})
}
