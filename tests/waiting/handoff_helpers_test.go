package waiting

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// roundTrip is how long a script takes in the handoff tests.
const roundTrip = time.Millisecond

// handoffWindow is how long after the reply to an acquire the lock may be handed off.
const handoffWindow = time.Millisecond

// A localQueue drives the callers of one client that wait for "orders", in virtual time.
type localQueue struct {
	*fixture.Bubble
	link    *fixture.Link
	results chan lockResult // of the callers, in the order in which they return
}

// A lockResult is what a call of Lock returned.
type lockResult struct {
	hold holdfast.Hold
	err  error
}

// newLocalQueue returns an empty queue, and a hold whose handoff window has passed.
func newLocalQueue(v *fixture.Bubble, opts ...holdfast.Option) (*localQueue, holdfast.Hold) {
	l := v.NewLink(opts...)
	l.ScriptDelay.Store(int64(roundTrip))
	h := v.MustLock(l)
	time.Sleep(time.Second)
	return &localQueue{v, l, make(chan lockResult, 10)}, h
}

// newContendedQueue returns a queue with one caller, which waits with ctx, and a hold that
// Redis has just granted. Unlocking that hold now hands it off.
func newContendedQueue(v *fixture.Bubble, ctx context.Context, opts ...holdfast.Option) (*localQueue, holdfast.Hold) {
	q, previous := newLocalQueue(v, opts...)
	q.join(context.Background())
	q.join(ctx)
	q.unlock(previous)
	return q, q.next()
}

// start calls l.Lock on a new goroutine, which sends the result to q.results.
func (q *localQueue) start(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) {
	go func() {
		h, err := l.Lock(ctx, opts...)
		q.results <- lockResult{h, err}
	}()
}

// join starts a caller of the plain lock, and waits until it is in the queue.
func (q *localQueue) join(ctx context.Context, opts ...holdfast.AcquireOption) {
	q.start(ctx, q.link.Client.RLock("orders"), opts...)
	time.Sleep(100 * time.Millisecond)
}

// next waits until a caller has acquired the lock, and returns its hold.
func (q *localQueue) next() holdfast.Hold {
	q.Helper()
	select {
	case l := <-q.results:
		if l.err != nil {
			q.Fatal(l.err)
		}
		return l.hold
	case <-time.After(time.Minute):
		q.Fatalf("got no caller with the lock after a minute, want one; Redis has %v", q.Server.Dump())
		return nil
	}
}

func (q *localQueue) unlock(h holdfast.Hold) {
	q.Helper()
	if err := h.Unlock(context.Background()); err != nil {
		q.Error(err)
	}
}

// unlockAndCount unlocks h. It returns the next hold, and how many commands the client
// sent in between.
func (q *localQueue) unlockAndCount(h holdfast.Hold) (next holdfast.Hold, commands int64) {
	q.Helper()
	before := q.link.Writes.Load()
	q.unlock(h)
	next = q.next()
	return next, q.link.Writes.Load() - before
}

// mustHandOff unlocks h and returns the next hold. It fails the test if that took a
// command.
func (q *localQueue) mustHandOff(h holdfast.Hold) holdfast.Hold {
	q.Helper()
	next, commands := q.unlockAndCount(h)
	if commands != 0 {
		q.Fatalf("Unlock: got %d commands, want a handoff without any", commands)
	}
	return next
}

// wantFree fails the test if "orders" exists in Redis.
func (q *localQueue) wantFree() {
	q.Helper()
	if q.Server.Exists("orders") {
		q.Error(`got the key "orders", want none`)
	}
}
