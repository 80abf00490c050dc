package holdfast_test

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// This file contains the code quoted in docs/choosing-a-lock.md and docs/testing.md.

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

// pay is the code under test in docs/testing.md.
func pay(ctx context.Context, order holdfast.Lock, debit func(context.Context) error) error {
	return order.Do(ctx, debit, holdfast.WithWait(0))
}

func succeed(context.Context) error { return nil }

func TestPayWhileBusy(t *testing.T) {
	client := holdfasttest.NewClient(t)
	order := client.RLock("lock:orders:42")

	holdfasttest.Busy(t, order)
	if err := pay(t.Context(), order, succeed); !errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("got %v, want ErrNotAcquired", err)
	}
}

func TestPayLosesItsLock(t *testing.T) {
	order := holdfasttest.NewClient(t).RLock("lock:orders:42")

	err := pay(t.Context(), order, func(ctx context.Context) error {
		holdfasttest.Lose(t, order)
		return ctx.Err() // already canceled
	})
	if !errors.Is(err, holdfast.ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
}

func TestPayWhileUnavailable(t *testing.T) {
	client := holdfasttest.NewClient(t)
	order := client.RLock("lock:orders:42")

	holdfasttest.Down(t, client)
	if err := pay(t.Context(), order, succeed); !errors.Is(err, holdfast.ErrUnavailable) {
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
