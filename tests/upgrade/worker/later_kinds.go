package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast"
)

func init() {
	type (
		client  = *holdfast.Client
		options = []holdfast.AcquireOption
	)
	laterLocks["write"] = func(c client, name string) holdfast.Lock { return c.ReadWriteLock(name).WriteLock() }
	laterLocks["fenced"] = func(c client, name string) holdfast.Lock { return c.FencedLock(name) }
	laterVerbs["owner"] = func(ctx context.Context, w *worker, id string, args []string) {
		owner, err := holdfast.OwnerOf(ctx, w.lock(args[0], args[1:]))
		if err != nil {
			fmt.Println(id, err)
			return
		}
		fmt.Println(id, "owner", owner)
	}
	laterVerbs["takeup"] = func(ctx context.Context, w *worker, id string, args []string) {
		h, err := holdfast.TakeUp(ctx, w.lock(args[0], args[1:2]), args[2])
		w.report(id, h, err)
	}
	two := holdfast.WithInitialPermits(2)
	laterKinds["read"] = func(ctx context.Context, c client, name string, opts options) (holdfast.Hold, error) {
		return c.ReadWriteLock(name).ReadLock().Lock(ctx, opts...)
	}
	laterKinds["downgrade"] = func(ctx context.Context, c client, name string, opts options) (holdfast.Hold, error) {
		write, err := laterLocks["write"](c, name).Lock(ctx, opts...)
		if err != nil {
			return nil, err
		}
		read, err := laterKinds["read"](write.Context(ctx), c, name, opts)
		return read, errors.Join(err, write.Unlock(ctx))
	}
	laterKinds["fenced"] = func(ctx context.Context, c client, name string, opts options) (holdfast.Hold, error) {
		h, err := c.FencedLock(name).Lock(ctx, opts...)
		if err == nil {
			token, _ := holdfast.FencingToken(h.Context(ctx))
			fmt.Println("token", token)
		}
		return h, err
	}
	laterKinds["semaphore"] = func(ctx context.Context, c client, name string, opts options) (holdfast.Hold, error) {
		return c.Semaphore(name, two).Acquire(ctx, 1, opts...)
	}
	laterKinds["permits"] = func(ctx context.Context, c client, name string, opts options) (holdfast.Hold, error) {
		return c.PermitSemaphore(name, two).Acquire(ctx, 1, opts...)
	}
	laterKinds["count-of-2"] = func(ctx context.Context, c client, name string, _ options) (holdfast.Hold, error) {
		_, err := c.CountDownLatch(name).TrySetCount(ctx, 2)
		return nil, err
	}
	laterKinds["countdown"] = func(ctx context.Context, c client, name string, _ options) (holdfast.Hold, error) {
		return nil, c.CountDownLatch(name).CountDown(ctx)
	}
	laterKinds["countdown-end"] = func(ctx context.Context, c client, name string, _ options) (holdfast.Hold, error) {
		return nil, c.CountDownLatch(name).Wait(ctx)
	}
}
