package examples_test

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// This file contains the code quoted in docs/testing.md.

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
