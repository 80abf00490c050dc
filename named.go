package holdfast

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/holding"
)

// NamedLocks are plain locks that are unlocked by name, for interfaces that have no place for a Hold; certmagic's
// Locker is one. Where there is place for a Hold, take an RLock. All methods may be called at once.
//
// Each Lock that returned nil, and each TryLock that returned true, owes exactly one Unlock of the same
// NamedLocks. One too many frees the lock of the next caller in this process; a missing one leaves it locked as
// long as the process lives.
type NamedLocks struct {
	client *Client
	opts   []LockOption

	mu    sync.Mutex
	holds map[string][]Hold // that are owed an Unlock, the oldest first
}

// NamedLocks makes them: once for a program, not for each call, because they keep the holds. They have the options
// of an RLock, and do not re-enter. It sends nothing. An option that is not possible is an error of the first
// call. Each name is a key of its own in Redis, as RLock says.
func (c *Client) NamedLocks(opts ...LockOption) *NamedLocks {
	return &NamedLocks{client: c, opts: append(slices.Clip(opts), WithoutReentry()), holds: map[string][]Hold{}}
}

// Lock waits until the lock of that name is acquired or ctx ends. The watchdog renews it until Unlock. ctx bounds
// the waiting alone: where the interface has none, make one that ends before the caller gives up. Errors are those
// of Lock.Lock.
func (n *NamedLocks) Lock(ctx context.Context, name string) error {
	_, err := n.acquire(ctx, name)
	return err
}

// TryLock makes one attempt; false, without an error, if somebody else has the lock.
func (n *NamedLocks) TryLock(ctx context.Context, name string) (bool, error) {
	acquired, err := n.acquire(ctx, name, WithWait(0))
	if errors.Is(err, ErrNotAcquired) {
		return false, nil
	}
	return acquired, err
}

func (n *NamedLocks) acquire(ctx context.Context, name string, opts ...AcquireOption) (bool, error) {
	if n == nil {
		return false, fmt.Errorf("acquire %q: holdfast: NamedLocks is nil", name)
	}
	hold, err := n.client.RLock(name, n.opts...).Lock(ctx, opts...)
	if err != nil {
		return false, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	holds := n.holds[name]
	i := len(holds)
	for i > 0 && holding.AcquiredBefore(hold, holds[i-1]) { // it was lost, and the next caller was faster to come here
		i--
	}
	n.holds[name] = slices.Insert(holds, i, hold)
	return true, nil
}

// Unlock ends the oldest hold of that name that is owed an Unlock. If that was lost meanwhile it returns ErrLost,
// and the next caller's lock stays. ErrNotHeld if none is owed. It works with a ctx that has ended, and its other
// errors are those of Hold.Unlock. Do not call it again after an error.
func (n *NamedLocks) Unlock(ctx context.Context, name string) error {
	if n == nil {
		return &LockError{Op: "unlock", Name: name, Err: ErrNotHeld}
	}
	n.mu.Lock()
	holds := n.holds[name]
	if len(holds) == 0 {
		n.mu.Unlock()
		return &LockError{Op: "unlock", Name: name, Err: ErrNotHeld}
	}
	if n.holds[name] = holds[1:]; len(holds) == 1 {
		delete(n.holds, name)
	}
	n.mu.Unlock()
	return holds[0].Unlock(ctx)
}
