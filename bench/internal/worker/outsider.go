package worker

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
)

// A Turn is one acquisition and its critical section. The times are Unix nanoseconds by
// the machine's clock, so that turns of several processes are comparable.
type Turn struct {
	Caller    int
	Name      int   // the number of the lock's name
	Requested int64 // before the call that acquires
	Acquired  int64 // after that call; 0 if the caller was still waiting at the end
	Released  int64 // before the call that releases
}

// An Outsider is one caller that takes turns on a plain lock.
type Outsider struct {
	Name  string
	Work  time.Duration // the length of the critical section
	Poll  time.Duration // the interval of WithPolling; 0 means that it subscribes
	Multi bool          // it acquires the lock in a multi lock, with an uncontended one
}

func (o Outsider) lock(c *holdfast.Client) holdfast.Lock {
	switch {
	case o.Poll > 0:
		return c.RLock(o.Name, holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(o.Poll) }))
	case o.Multi:
		return c.MultiLock(c.RLock(o.Name), c.RLock("uncontended"))
	default:
		return c.RLock(o.Name)
	}
}

// StartOutsider starts the caller on the client that OpenHoldfast created.
func (w *Worker) StartOutsider(o Outsider, _ *struct{}) error {
	var (
		turns []Turn
		err   error
	)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		turns, err = takeTurns(ctx, o.lock(w.client), o.Work)
	}()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopOutsider = func() ([]Turn, error) {
		cancel()
		<-done
		return turns, err
	}
	return nil
}

// StopOutsider stops the caller, if it was started, and returns its completed turns.
func (w *Worker) StopOutsider(_ struct{}, turns *[]Turn) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopOutsider != nil {
		*turns, err = w.stopOutsider()
	}
	return err
}

// takeTurns runs until ctx is done or a call fails.
func takeTurns(ctx context.Context, lock holdfast.Lock, work time.Duration) (turns []Turn, _ error) {
	for {
		t := Turn{Requested: time.Now().UnixNano()}
		hold, err := lock.Lock(ctx)
		if ctx.Err() != nil {
			return turns, nil
		} else if err != nil {
			return turns, err
		}
		t.Acquired = time.Now().UnixNano()
		time.Sleep(work)
		t.Released = time.Now().UnixNano()
		turns = append(turns, t)
		if err := hold.Unlock(context.WithoutCancel(ctx)); err != nil {
			return turns, err
		}
	}
}
