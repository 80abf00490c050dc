package engine

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
)

// A counter is a kind that nobody holds.
type counter struct{ Driver }

func (counter) Kind() string             { return "counter" }
func (counter) Sharing() holding.Sharing { return holding.Shared }
func (counter) Side() waitline.Side      { return "counter" }

// An operation is not resent once its receipt may have expired, as after a process pause.
// The test's script stores no receipt, so a resend would count twice.
func TestIdempotentOpIsNotResentLate(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		defer func(d time.Duration) { resendWindow = d }(resendWindow)
		resendWindow = backend.ResendDelay
		count := script.New("test.count", "return {1, redis.call('INCR', KEYS[1])}")
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		rdb := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: time.Second})
		defer rdb.Close()
		e := New(Config{
			Redis: rdb, Program: script.NewProgram(count), ID: "client", FirstOwner: 1, Watchdog: time.Minute,
			Retry: func() backoff.BackOff { return &backoff.StopBackOff{} }, Logger: slog.New(slog.DiscardHandler),
		})
		defer e.Close()
		counts := func(name string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*backend.ResendDelay)
			defer cancel()
			_, err := ExecIdempotent(ctx, e.NewLock(counter{}, name, name, locking.LockOptions{}), "count", true, func(key, _, _ string) script.Op {
				return script.Op{Script: count, Keys: []string{key}}
			})
			return err
		}
		if err := counts("warm-up"); err != nil {
			t.Fatal(err)
		}
		proxy.OnNext("EVALSHA", faultproxy.DropReply)
		if err := counts("orders"); !errors.Is(err, locking.ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
		if n, err := server.Do(t.Context(), "GET", "orders").Int(); n != 1 {
			t.Errorf("got %d executions, %v, want 1", n, err)
		}
	})
}

func TestResendWindowExpired(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		after time.Duration
		want  bool
	}{{resendWindow - time.Millisecond, false}, {resendWindow, true}} {
		for clock, at := range map[string]time.Time{"monotonic": now.Add(c.after), "wall": now.Add(c.after).Round(0)} {
			if got := resendWindowExpired(now, at); got != c.want {
				t.Errorf("%v later by the %s clock: got %v, want %v", c.after, clock, got, c.want)
			}
		}
	}
}
