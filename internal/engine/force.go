package engine

import (
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// A Forced is a lock that is to be freed: from one owner, or from whoever has it.
type ForceTarget struct {
	Lock    *Lock
	Owner   string
	Whoever bool
}

// HoldersOf asks who has these locks, which must go together (Together), so that they can be freed from those alone. A lock that
// is free is left out. Where the user may not ask, it is to be freed whoever has it.
//
// Locks on several servers are freed one after the other. Their holder may learn of the first loss and release the rest; the next
// owner may have all of them before the last command arrives, which would take one away from him, unless it names the owner that
// was there before any of them was freed.
func HoldersOf(ctx context.Context, locks ...*Lock) (held []ForceTarget, err error) {
	answers, err := locks[0].questions(ctx, func(string) []script.Op {
		ops := make([]script.Op, len(locks))
		for i, l := range locks {
			ops[i] = l.locker.Holder(l.resource.Key)
		}
		return ops
	}, true)
	if err != nil {
		return nil, err
	}
	for i, l := range locks {
		// With a key of another type it has no owner, and to free it from nobody says what is wrong.
		if owner, err := holder(answers[i]); !errors.Is(err, locking.ErrNotHeld) {
			held = append(held, ForceTarget{l, owner, backend.IsPermissionDenied(err) || l.resource.Sharing == holding.Shared}) // readers are freed together
		}
	}
	return held, nil
}

// ForceUnlock frees locks, and tells of each whether it did. They must go together, and are freed in one step: who waits for several
// of them must not get one while another one is still to be freed, and then lose what it has got. It is sent once: a second copy
// could free them under the next owners, and an owner's id may come back, as that of a thread of Redisson's does.
func ForceUnlock(ctx context.Context, held ...ForceTarget) (freed []bool, errs []error) {
	freed, errs = make([]bool, len(held)), make([]error, len(held))
	if len(held) == 0 {
		return freed, errs
	}
	answers, err := held[0].Lock.questions(ctx, func(publish string) []script.Op {
		ops := make([]script.Op, len(held))
		for i, h := range held {
			d, key := h.Lock.locker, h.Lock.resource.Key
			if h.Whoever {
				ops[i] = d.Force(key, publish)
			} else {
				ops[i] = d.ForceOwner(key, h.Owner, publish)
			}
		}
		return ops
	}, false)
	for i, h := range held {
		if errs[i] = err; err == nil {
			freed[i], errs[i] = h.Lock.forced(answers[i])
		}
	}
	return freed, errs
}

// TellFreed tells the holders that these locks were freed. Of several on their way to be freed that comes last: the call may have
// a context that ends with the hold.
func PublishForceUnlock(freed ...ForceTarget) {
	for _, f := range freed {
		f.Lock.engine.presence.PublishForceUnlock(f.Lock.resource.Key)
	}
}

func (l *Lock) forced(answer script.Reply) (bool, error) {
	if l.resource.LogIfPublishFailed(answer) {
		return true, nil
	}
	v, err := answer.Ints(1)
	return err == nil && v[0] == holding.StatusOK, err
}

// ForceUnlock frees the lock whoever holds it, and tells whether anybody did.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) {
	return ForceTarget{Lock: l, Whoever: true}.free(ctx)
}

// ForceUnlockOwner frees the lock if that owner has it, and tells whether it did.
func ForceUnlockOwner(ctx context.Context, l *Lock, owner string) (bool, error) {
	return ForceTarget{Lock: l, Owner: owner}.free(ctx)
}

func (f ForceTarget) free(ctx context.Context) (bool, error) {
	freed, errs := ForceUnlock(ctx, f)
	if freed[0] {
		PublishForceUnlock(f)
	}
	if errs[0] != nil {
		return freed[0], &locking.LockError{Op: "force-unlock", Name: f.Lock.Name(), Err: errs[0]}
	}
	return freed[0], nil
}
