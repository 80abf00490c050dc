package holding

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
)

// A Held is a hold that can be part of one of several locks: a Hold, or such a group itself.
type MemberHold interface {
	locking.Hold
	OwnerLookup
	// Carry returns ctx with the owner: a Lock with it re-enters.
	AttachOwner(ctx context.Context) context.Context
	// MemberError says which of several locks an error is about.
	MemberError(err error) error
	// OnEnd has told called with the hold and the cause once it has ended.
	OnEnd(told func(h MemberHold, cause error))
	// End ends the hold without its Unlock.
	End(why EndReason)
	// TrustedUntil is when the hold ends unless it is renewed before.
	TrustedUntil() time.Time
	// Remains tells whether the hold has ended, but may still be in Redis, where Unlock would release it.
	NeedsRelease() bool
}

// A Carrier knows owners by the keys under which contexts have them: nil for any other key.
type OwnerLookup interface{ Value(key any) any }

// A ContextKey finds the owner in a context: of this client, for this key and side.
type ContextKey struct {
	Backend *backend.Backend
	Key     string
	Side    waitline.Side
}

// IsContextKey tells whether a context's key is one of an owner.
func IsContextKey(key any) bool {
	_, is := key.(ContextKey)
	return is
}

// FencedKey is the key under which a context has the owners of fenced locks.
type FencedKey struct{}

// Fenced are the owners with a fencing token that ctx carries, one for each lock.
func FencedOwners(ctx context.Context) []*Owner {
	if ctx == nil {
		return nil
	}
	owners, _ := ctx.Value(FencedKey{}).([]*Owner)
	return owners
}

// AppendFenced appends the hold's owner to those that a context has, if it has a token; in the place of an earlier one of the same lock.
func (h *Hold) AppendFenced(owners []*Owner) []*Owner {
	if h.owner.Token() == 0 {
		return owners
	}
	others := slices.DeleteFunc(slices.Clone(owners), func(o *Owner) bool { return o.ContextKey == h.owner.ContextKey })
	return append(others, h.owner)
}

// Value is the owner itself under its own key.
func (o *Owner) Value(key any) any {
	if key == o.ContextKey {
		return o
	}
	return nil
}

// Value is the owner under its key.
func (h *Hold) Value(key any) any { return h.owner.Value(key) }

// MemberError says which of several locks an error is about.
func (h *Hold) MemberError(err error) error { return h.owner.Server.MemberError(h.owner.Name, err) }

// Has tells whether the hold is one of this lock.
func (r *Resource) Owns(held MemberHold) bool {
	h, ok := held.(*Hold)
	return ok && h.owner.Backend == r.Backend && h.owner.Key == r.Key
}

// Remains tells whether the hold was left to its lease.
func (h *Hold) NeedsRelease() bool {
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	return h.expired || h.life.Err == locking.ErrClosed
}
