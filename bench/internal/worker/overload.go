package worker

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
)

// An Attempt is one call of TryLock on a plain lock.
type Attempt struct {
	Name        string
	Wait, Lease time.Duration
}

// TryLock makes the attempt with the client that OpenHoldfast created. It returns a
// number that identifies the hold, or 0 if the lock stayed busy.
func (w *Worker) TryLock(a Attempt, id *int64) error {
	hold, err := w.client.RLock(a.Name).TryLock(context.Background(), a.Wait, a.Lease)
	if errors.Is(err, holdfast.ErrNotAcquired) {
		return nil
	} else if err != nil {
		return err
	}
	*id = w.lastHold.Add(1)
	w.holds.Store(*id, hold)
	return nil
}

// Release unlocks a hold that TryLock returned.
func (w *Worker) Release(id int64, _ *struct{}) error {
	hold, ok := w.holds.LoadAndDelete(id)
	if !ok {
		return errors.New("no such hold")
	}
	return hold.(holdfast.Hold).Unlock(context.Background())
}
