package errorrules

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A sentinel that is being reconfigured may not know a correct name, so the error is
// temporary. Nothing has been sent, so Close has nothing to roll back.
func TestAnUnknownMasterNameIsNamedAndRetried(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, 0)
	var failures atomic.Int64
	connect := func(t *testing.T, master string) *holdfast.Client {
		rdb := s.Client(t, func(o *redis.FailoverOptions) {
			o.MasterName, o.SentinelAddrs, o.DialerRetries, o.MaxRetries = master, s.Addrs()[:1], 1, -1
		})
		rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
			err := send()
			if err != nil && master == "late" {
				failures.Add(1)
			}
			return err
		}))
		var log fixture.Log
		c, err := holdfast.New(rdb, holdfast.WithLogger(log.Logger()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := c.Close(); err != nil || strings.Contains(log.Text(t), "unconfirmed") {
				t.Errorf("Close: got %v and the log %s, want no error and no unconfirmed operation", err, log.Text(t))
			}
		})
		return c
	}
	type call func(context.Context, *holdfast.Client) error
	for name, call := range map[string]call{
		"Check": func(ctx context.Context, c *holdfast.Client) error { return c.Check(ctx) },
		"Lock": func(ctx context.Context, c *holdfast.Client) error {
			_, err := c.RLock("a").Lock(ctx, holdfast.WithWait(0))
			return err
		},
		"IsLocked": func(ctx context.Context, c *holdfast.Client) error {
			_, err := c.RLock("a").IsLocked(ctx)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := call(t.Context(), connect(t, "mistyped"))
			if !errors.Is(err, unavailable) || errors.Is(err, redis.Nil) || !strings.Contains(err.Error(), "MasterName") {
				t.Errorf("got %v, want ErrUnavailable that mentions MasterName and is not redis.Nil", err)
			}
		})
	}
	t.Run("the sentinel learns the name", func(t *testing.T) {
		t.Parallel()
		lock, done := connect(t, "late").RLock("a"), make(chan error, 1)
		go func() { done <- lock.Do(t.Context(), func(context.Context) error { return nil }) }()
		redistest.Eventually(t, redistest.HangTimeout, "several commands have failed", func() bool { return failures.Load() > 3 })
		if err := s.Sentinels[0].Do(t.Context(), "SENTINEL", "MONITOR", "late", "127.0.0.1", s.Nodes[0].Port, 2).Err(); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Errorf("got %v, want nil", err)
		}
	})
}
