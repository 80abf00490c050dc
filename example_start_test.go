package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// This file contains the code quoted in docs/getting-started.md, docs/choosing-a-lock.md
// and docs/testing.md.

func charge(ctx context.Context, order holdfast.Lock) (err error) {
	hold, err := order.TryLock(ctx, 0, 0) // one attempt; renewed until Unlock
	if err != nil {
		return err // ErrNotAcquired if the lock is busy
	}
	defer func() { err = errors.Join(err, hold.Unlock(ctx)) }()

	return work(hold.Context(ctx)) // canceled if the lock is lost
}

func nightly(report holdfast.Lock) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	hold, err := report.Lock(ctx) // a signal cancels the wait
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, hold.Unlock(ctx)) }()

	return work(hold.Context(context.WithoutCancel(ctx))) // canceled only by a loss
}

// work sends SIGTERM to its own process, then finishes unless ctx is canceled.
func work(ctx context.Context) error {
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err := self.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	<-signals
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(50 * time.Millisecond):
		fmt.Println("finished")
		return nil
	}
}

// Graceful shutdown: the job finishes even though the process receives SIGTERM.
func Example_shutdown() {
	client, stop := start()
	defer stop()
	report := client.RLock("lock:report")

	fmt.Println(nightly(report))
	fmt.Println(report.IsLocked(context.Background()))
	// Output:
	// finished
	// <nil>
	// false <nil>
}

func TestReadLockAndSemaphore(t *testing.T) {
	client, stop := start()
	defer stop()
	ctx, calls := t.Context(), 0
	show := func(context.Context) error { calls++; return nil }
	train := show

	prices := client.ReadWriteLock("lock:prices")
	err := prices.ReadLock().Do(ctx, show)

	gpus := client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))
	err = errors.Join(err, gpus.Do(ctx, 1, train)) // takes 1 of 3 permits
	if err != nil || calls != 2 {
		t.Errorf("got %d calls and %v, want 2 and nil", calls, err)
	}
}

// newOrderLock starts a miniredis server and returns it with a lock on it.
func newOrderLock(t *testing.T, opts ...holdfast.Option) (*miniredis.Miniredis, holdfast.Lock) {
	t.Helper()
	server := miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	t.Cleanup(func() { _ = rdb.Close() })
	quiet := holdfast.WithLogger(slog.New(slog.DiscardHandler))
	client, err := holdfast.New(rdb, append(opts, quiet)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return server, client.RLock("lock:orders:42")
}

func TestChargeWhileBusy(t *testing.T) {
	_, order := newOrderLock(t)

	if _, err := order.TryLock(t.Context(), 0, time.Minute); err != nil {
		t.Fatal(err)
	}
	err := charge(t.Context(), order) // ErrNotAcquired
	if !errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("got %v, want ErrNotAcquired", err)
	}
}

func TestChargeAfterHolderCrashed(t *testing.T) {
	server, order := newOrderLock(t)

	server.HSet("lock:orders:42", "another process:1", "1")
	server.SetTTL("lock:orders:42", 30*time.Second)
	if err := charge(t.Context(), order); !errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("got %v, want ErrNotAcquired", err)
	}

	server.FastForward(31 * time.Second) // the other process's lease expires
	if err := charge(t.Context(), order); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}

func TestWorkLosesItsLock(t *testing.T) {
	server, order := newOrderLock(t, holdfast.WithWatchdogTimeout(600*time.Millisecond))

	err := order.Do(t.Context(), func(ctx context.Context) error {
		server.Del("lock:orders:42")
		<-ctx.Done()
		return ctx.Err()
	}) // ErrLost
	if !errors.Is(err, holdfast.ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
}

func TestChargeWhileUnavailable(t *testing.T) {
	server, order := newOrderLock(t)

	server.SetError("LOADING")
	err := charge(t.Context(), order) // ErrUnavailable
	if !errors.Is(err, holdfast.ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
}

type doer interface {
	Do(context.Context, func(context.Context) error, ...holdfast.AcquireOption) error
}

type failingLock struct{ err error }

func (l failingLock) Do(context.Context, func(context.Context) error, ...holdfast.AcquireOption) error {
	return l.err
}

// Both the fake and a real lock satisfy the interface.
var _, _ doer = failingLock{}, holdfast.Lock(nil)

func TestCheckOnMiniredis(t *testing.T) {
	client, stop := start()
	defer stop()
	if err := client.Check(t.Context()); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}
