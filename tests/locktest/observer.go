package locktest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Promptly bounds a few round trips in virtual time. It is shorter than any interval at
// which an observer polls.
const Promptly = 10 * time.Millisecond

// An Observer runs holdfast.Observe in a goroutine, and keeps what it yields.
type Observer struct {
	t       *testing.T
	Holders chan holdfast.Holder
	Done    chan struct{} // closed when the iteration has ended
	Err     error         // the error that was yielded; valid after Done
	Stop    func()        // cancels the context and waits for Done
}

// Observe starts an Observer of l, which stops when the test ends.
func Observe(t *testing.T, l holdfast.Lock) *Observer {
	ctx, cancel := context.WithCancel(context.Background())
	o := &Observer{t: t, Holders: make(chan holdfast.Holder, 16), Done: make(chan struct{})}
	o.Stop = func() { cancel(); <-o.Done }
	t.Cleanup(o.Stop)
	go func() {
		defer close(o.Done)
		for holder, err := range holdfast.Observe(ctx, l) {
			if o.Err = err; err == nil {
				select {
				case o.Holders <- holder:
				case <-ctx.Done():
				}
			}
		}
	}()
	return o
}

// Next returns the next state. The bound d applies only in virtual time.
func (o *Observer) Next(d time.Duration) holdfast.Holder {
	o.t.Helper()
	timer := time.NewTimer(redistest.Limit(d))
	defer timer.Stop()
	select {
	case holder := <-o.Holders:
		return holder
	case <-o.Done:
		o.t.Fatalf("Observe: got the end of the iteration (error: %v), want a state", o.Err)
	case <-timer.C:
		o.t.Fatalf("Observe: got nothing for %v, want a state", redistest.Limit(d))
	}
	return holdfast.Holder{}
}

// Want fails the test unless the next state is h with value. A nil h means a free lock.
func (o *Observer) Want(d time.Duration, h holdfast.Hold, value string) {
	o.t.Helper()
	if got, want := o.Next(d), holderOf(h, value); got != want {
		o.t.Fatalf("Observe: got %.80q, want %.80q", got, want)
	}
}

func holderOf(h holdfast.Hold, value string) holdfast.Holder {
	if h == nil {
		return holdfast.Holder{}
	}
	return holdfast.Holder{Owner: h.Owner(), Value: value}
}

// WantHolder fails the test unless HolderOf reports h with value. A nil h means a free lock.
func WantHolder(t *testing.T, l holdfast.Lock, h holdfast.Hold, value string) {
	t.Helper()
	var wantErr error
	if h == nil {
		wantErr = holdfast.ErrNotHeld
	}
	got, err := holdfast.HolderOf(t.Context(), l)
	if want := holderOf(h, value); got != want || !errors.Is(err, wantErr) {
		t.Errorf("HolderOf: got %.80q, %v, want %.80q, %v", got, err, want, wantErr)
	}
}
