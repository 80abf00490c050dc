package main

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

// A workerLocker is a holdfast client in a child process. It lets callers in this process
// use the baseline commit.
type workerLocker struct{ child *child }

func (l workerLocker) Named(name string) mutex { return &workerMutex{child: l.child, name: name} }

func (l workerLocker) Close() error {
	l.child.stop()
	return nil
}

type workerMutex struct {
	child *child
	name  string
	hold  int64 // 0 unless it is held
}

// Lock waits for one lease at most.
func (m *workerMutex) Lock(ctx context.Context) error { return m.TryLock(ctx, lease, lease) }

// TryLock returns when ctx is done, but the child continues to wait and may acquire.
func (m *workerMutex) TryLock(ctx context.Context, wait, lease time.Duration) error {
	var hold int64
	call := m.child.rpc.Go("Child.TryLock", worker.Attempt{Name: m.name, Wait: wait, Lease: lease}, &hold, nil)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-call.Done:
	}
	if m.hold = hold; call.Error == nil && hold == 0 {
		return holdfast.ErrNotAcquired
	}
	return call.Error
}

func (m *workerMutex) Unlock(context.Context) error {
	hold := m.hold
	m.hold = 0
	return m.child.call("Release", hold, &struct{}{})
}

func (m *workerMutex) Held() bool { return m.hold != 0 }
