package fairlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// This file has the helpers for tests that use miniredis (see fixture.Bubble), where
// commands take no time.

// A bubbleWaiter is a call of Lock on its own goroutine. Its hold and the time at which
// it returned are valid once done is closed.
type bubbleWaiter struct {
	link *fixture.Link
	hold holdfast.Hold
	at   time.Time
	done chan struct{}
}

// enqueue starts a waiter on a new client, and returns once it is in the queue.
func enqueue(v *fixture.Bubble, opts ...holdfast.LockOption) *bubbleWaiter {
	v.Helper()
	return enqueueOn(v, v.NewLink(), opts...)
}

// enqueueOn is like enqueue for the client of l.
func enqueueOn(v *fixture.Bubble, l *fixture.Link, opts ...holdfast.LockOption) *bubbleWaiter {
	v.Helper()
	w := &bubbleWaiter{link: l, done: make(chan struct{})}
	length := len(queuedOwners(v))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Hour)
	v.Cleanup(cancel)
	go func() { // ends with ctx at the latest
		defer close(w.done)
		w.hold, _ = l.Client.FairLock("orders", opts...).Lock(ctx)
		w.at = time.Now()
	}()
	for range 1000 {
		if len(queuedOwners(v)) > length {
			return w
		}
		time.Sleep(time.Millisecond)
	}
	v.Fatal("the queue: got no new entry after 1s, want the waiter's")
	return nil
}

// queuedOwners returns the owners in the queue, head first.
func queuedOwners(v *fixture.Bubble) []string {
	owners, _ := v.Server.List(keys.Queue("orders")) // a missing key is an empty queue
	return owners
}

// entryExpiry returns the time at which an owner's queue entry expires.
func entryExpiry(v *fixture.Bubble, owner string) time.Time {
	v.Helper()
	score, err := v.Server.ZScore(keys.Timeout("orders"), owner)
	if err != nil {
		v.Fatal(err)
	}
	return time.UnixMilli(int64(score))
}

// mustLockFair acquires the fair lock "orders" through l or fails the test.
func mustLockFair(v *fixture.Bubble, l *fixture.Link, opts ...holdfast.AcquireOption) holdfast.Hold {
	v.Helper()
	h, err := l.Client.FairLock("orders").Lock(context.Background(), opts...)
	if err != nil {
		v.Fatal(err)
	}
	return h
}

// unlock unlocks h and reports an error to the test.
func unlock(v *fixture.Bubble, h holdfast.Hold) {
	v.Helper()
	if err := h.Unlock(context.Background()); err != nil {
		v.Error(err)
	}
}

// wantAcquiredAt fails the test unless w acquires the lock within 50 ms after the given
// time. It then unlocks.
func wantAcquiredAt(v *fixture.Bubble, w *bubbleWaiter, from time.Time) {
	v.Helper()
	<-w.done
	if took := w.at.Sub(from); took < 0 || took > 50*time.Millisecond {
		v.Errorf("the waiter: got the lock after %v, want 0 to 50ms", took)
	}
	if w.hold == nil {
		v.Fatal("the waiter: got no hold, want one")
	}
	unlock(v, w.hold)
}

// wantNoKeys fails the test if the server has any key a second from now.
func wantNoKeys(v *fixture.Bubble) {
	v.Helper()
	time.Sleep(time.Second)
	if left := v.Server.Keys(); len(left) > 0 {
		v.Errorf("keys: got %v, want none", left)
	}
}
