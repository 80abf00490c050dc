package group

import (
	"context"
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// A carrying is a context with a hold and the owners of its members. They are looked up when they
// are asked for: a quorum hold's members come and go, and some are on their way when it begins.
type carrying struct {
	context.Context
	hold *Hold
}

// Carry returns ctx with the hold, and an owner for each member.
func (h *Hold) AttachOwner(ctx context.Context) context.Context { return carrying{ctx, h} }

// groupKey is the key of the group holds that a context carries, the innermost last: a multi lock's, and then
// those of its quorum locks.
type groupKey struct{}

// Carried are the group holds that ctx carries, the innermost last.
func Carried(ctx context.Context) []*Hold {
	if ctx == nil {
		return nil
	}
	holds, _ := ctx.Value(groupKey{}).([]*Hold)
	return holds
}

// Value is that of the hold, otherwise the parent's.
func (c carrying) Value(key any) any {
	if key == (groupKey{}) {
		return c.hold.appendGroups(slices.Clip(Carried(c.Context)))
	}
	if key == (holding.FencedKey{}) {
		return c.hold.appendFenced(holding.FencedOwners(c.Context))
	}
	if v := c.hold.Value(key); v != nil {
		return v
	}
	return c.Context.Value(key)
}

// appendGroups appends the hold and those of its members that are groups themselves.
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

// appendFenced appends the owners of its members that are fenced locks.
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

// Value is the owner of the member that the key names, if the hold has it; of a hold that has ended the latest one, so
// that it is found to be lost. One that is on its way makes who re-enters wait until it has arrived.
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
	for _, c := range h.coming {
		if o := c.Value(key); o != nil {
			return o
		}
	}
	return nil
}

// Awaits tells whether a member is on its way.
func (h *Hold) Awaits(l *engine.Lock) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.coming, l.HasOwnerIn)
}

// Expect has the hold carry the owner of a member that is on its way.
func (h *Hold) Expect(c holding.OwnerLookup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.coming = append(h.coming, c)
}

// Arrived ends that, whatever has come of it.
func (h *Hold) Arrived(c holding.OwnerLookup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.coming = slices.DeleteFunc(h.coming, func(other holding.OwnerLookup) bool { return other == c })
}
