package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// The functions of docs/getting-started.md.

func charge(ctx context.Context, order holdfast.Lock) (err error) {
	hold, err := order.TryLock(ctx, 0, 0) // one attempt; the lock is kept until Unlock
	if err != nil {
		return err // ErrNotAcquired: somebody else has it
	}
	defer func() { err = errors.Join(err, hold.Unlock(ctx)) }() // ErrLost if the lock was lost

	return work(hold.Context(ctx))
}

func nightly(report holdfast.Lock) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	hold, err := report.Lock(ctx) // a signal ends the waiting
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, hold.Unlock(ctx)) }()

	return work(hold.Context(context.WithoutCancel(ctx))) // only a lost lock ends the work
}

// work is told to end by SIGTERM, and tells whether it has to.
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

// A job is finished although the process was told to end.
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

func TestCharge(t *testing.T) {
	server := miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer rdb.Close()
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	order := client.RLock("lock:orders:42")

	server.HSet("lock:orders:42", "another process:1", "1") // it has the lock
	server.SetTTL("lock:orders:42", 30*time.Second)
	if err := charge(t.Context(), order); !errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("got %v, want ErrNotAcquired", err)
	}

	server.FastForward(31 * time.Second) // it has died, and its lease is over
	if err := charge(t.Context(), order); err != nil {
		t.Errorf("got %v, want the lock", err)
	}
}

// What the page says beside it.
func TestCheckOnMiniredis(t *testing.T) {
	client, stop := start()
	defer stop()
	if err := client.Check(t.Context()); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}
