package group

import (
	"context"
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/relay"
)

// A holdContext is a context that carries a group hold and the owners of its members. The
// owners are looked up on each call to Value instead of being copied, because members
// join and leave a quorum hold, and some are still pending when the hold begins.
type holdContext struct {
	relay.Context
	hold  *Hold
	outer holding.Carrier
}

// AttachOwner returns a copy of ctx that carries the hold and each member's owner.
func (h *Hold) AttachOwner(ctx context.Context) context.Context {
	return &holdContext{relay.Wrap(ctx), h, holding.CarrierOf(ctx)}
}

// groupKey is the context key for the group holds that a context carries. The innermost
// hold comes last, and a multi lock's hold precedes those of its quorum locks.
type groupKey struct{}

// HoldsFromContext returns the group holds that ctx carries, with the innermost last.
func HoldsFromContext(ctx context.Context) []*Hold {
	if ctx == nil {
		return nil
	}
	holds, _ := ctx.Value(groupKey{}).([]*Hold)
	return holds
}

// Value returns the hold's value for key, or the parent's if the hold has none. For the
// lists of group holds and fenced owners, it appends to the parent's list.
func (c *holdContext) Value(key any) any {
	if key == (groupKey{}) {
		return c.hold.appendGroups(slices.Clip(HoldsFromContext(&c.Context)))
	}
	if key == (holding.FencedKey{}) {
		return c.hold.appendFenced(holding.FencedOwners(&c.Context))
	}
	if key == (holding.CarrierKey{}) {
		return c
	}
	if v := c.hold.Value(key); v != nil {
		return v
	}
	return c.Context.Value(key)
}

// Carried implements holding.Carrier.
func (c *holdContext) Carried(owners []*holding.Owner) ([]*holding.Owner, holding.Carrier) {
	return c.hold.appendOwners(owners), c.outer
}

// Hold implements holding.Carrier.
func (c *holdContext) Hold() (holding.WorkHold, holding.Carrier) { return c.hold, c.outer }

// appendOwners appends the owners of all live members, including those of quorum holds.
func (h *Hold) appendOwners(owners []*holding.Owner) []*holding.Owner {
	for _, m := range h.LiveMembers() {
		switch m := m.(type) {
		case *holding.Hold:
			owners = append(owners, holding.OwnerOf(m))
		case *Hold:
			owners = m.appendOwners(owners)
		}
	}
	return owners
}

// appendGroups appends h and those of its members that are group holds themselves.
func (h *Hold) appendGroups(groups []*Hold) []*Hold {
	groups = append(groups, h)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.latest {
		if part, ok := m.(*Hold); ok {
			groups = append(groups, part)
		}
	}
	return groups
}

// appendFenced appends the owners of the members that are fenced locks.
func (h *Hold) appendFenced(owners []*holding.Owner) []*holding.Owner {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.latest {
		if single, ok := m.(*holding.Hold); ok {
			owners = single.AppendFenced(owners)
		}
	}
	return owners
}

// Value returns the owner of the member that key identifies, or nil if the hold does not
// have that member.
//
// After the hold has ended, Value returns the member's most recent owner, so that a
// reentry detects the loss. For a pending member it returns the owner that is being
// acquired. That owner is reserved, so a reentry waits for the reply.
func (h *Hold) Value(key any) any {
	if !holding.IsContextKey(key) {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	members := h.members
	if h.life.Err != nil {
		members = h.latest
	}
	for _, m := range members {
		if o := m.Value(key); o != nil {
			return o
		}
	}
	for _, c := range h.pending {
		if o := c.Value(key); o != nil {
			return o
		}
	}
	return nil
}

// IsPending reports whether the acquire of member l is still in flight.
func (h *Hold) IsPending(l *engine.Lock) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.pending, l.HasOwnerIn)
}

// AddPending makes the hold carry the owner of a member whose acquire is in flight.
func (h *Hold) AddPending(c holding.OwnerLookup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending = append(h.pending, c)
}

// RemovePending reverses AddPending once the acquire has finished, whatever its outcome.
func (h *Hold) RemovePending(c holding.OwnerLookup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending = slices.DeleteFunc(h.pending, func(other holding.OwnerLookup) bool { return other == c })
}

// WithoutHolds returns a copy of ctx that carries no owner and no group hold. An acquire with
// it creates a new owner, so Redis excludes it like a caller in another process.
func WithoutHolds(ctx context.Context) context.Context { return withoutHolds{ctx} }

type withoutHolds struct{ context.Context }

// Value hides every key that the context of a single or group hold answers.
func (c withoutHolds) Value(key any) any {
	switch key.(type) {
	case holding.ContextKey, holding.FencedKey, holding.CarrierKey, groupKey:
		return nil
	}
	return c.Context.Value(key)
}
