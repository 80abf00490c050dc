package examples_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// This file contains the code that docs/testing.md describes or links to. The tests that it
// quotes are in http-handler.

func doOnce(ctx context.Context, lock holdfast.Lock, work func(context.Context) error) error {
	return lock.Do(ctx, work, holdfast.WithWait(0))
}

func succeed(context.Context) error { return nil }

func TestASingleAttemptFailsWhileRedisIsDown(t *testing.T) {
	client := holdfasttest.NewClient(t)
	order := client.RLock("lock:orders:42")

	holdfasttest.Down(t, client)
	if err := doOnce(t.Context(), order, succeed); !errors.Is(err, holdfast.ErrUnavailable) {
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

// baseLock is an alias for embedding. struct{ holdfast.Lock } would not implement Lock,
// because its field is named Lock and hides the method of that name.
type baseLock = holdfast.Lock

// A countingLock decorates a lock. Override each method that you want to intercept,
// because the inner lock's Do and TryLock do not call your Lock. Functions that need the
// lock's keys accept only the undecorated lock. They include MultiLock, RedLock, OwnerOf,
// HolderOf, Observe and those of holdfasttest.
type countingLock struct {
	baseLock
	calls atomic.Int64
}

func (l *countingLock) Do(ctx context.Context, fn func(context.Context) error, opts ...holdfast.AcquireOption) error {
	l.calls.Add(1)
	return l.baseLock.Do(ctx, fn, opts...)
}

func TestADecoratorIsALockButNotAMember(t *testing.T) {
	client := holdfasttest.NewClient(t)
	order := &countingLock{baseLock: client.RLock("lock:orders:42")}
	if err := doOnce(t.Context(), order, succeed); err != nil || order.calls.Load() != 1 {
		t.Errorf("got %v and %d calls, want nil and 1", err, order.calls.Load())
	}
	const want = "members must be locks created by holdfast"
	if err := doOnce(t.Context(), client.MultiLock(order), succeed); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a multi lock of a decorator: got %v, want %q", err, want)
	}
}

// FastForward expires a lock without its holder noticing, and does not refill a limiter.
func TestPlainMiniredisHasSeparateClocks(t *testing.T) {
	ctx, server := t.Context(), miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer rdb.Close()
	client, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	order, limiter := client.RLock("lock:orders:42"), client.RateLimiter("rate:mail", 1, time.Hour)
	wantError(t, "first permit", limiter.TryAcquire(ctx, 1, 0), nil)
	first, err := order.TryLock(ctx, 0, time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	server.FastForward(2 * time.Hour)
	wantError(t, "first hold", first.Err(), nil)
	wantError(t, "second hold", doOnce(ctx, order, succeed), nil)
	wantError(t, "first Unlock", first.Unlock(ctx), holdfast.ErrLost)

	wantError(t, "permit after FastForward", limiter.TryAcquire(ctx, 1, 0), holdfast.ErrNotAcquired)
	server.SetTime(time.Now().Add(2 * time.Hour))
	wantError(t, "permit after SetTime", limiter.TryAcquire(ctx, 1, 0), nil)
}

func TestCheckOnMiniredis(t *testing.T) {
	client, stop := start()
	defer stop()
	if err := client.Check(t.Context()); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}
