package holding

import "context"

// An ownerContext is a context that carries an owner.
type ownerContext struct {
	context.Context
	owner *Owner
}

func (c *ownerContext) Value(key any) any {
	switch key {
	case c.owner.ContextKey:
		return c.owner
	case CarrierKey{}:
		return c
	}
	return c.Context.Value(key)
}

// Carried implements Carrier.
func (c *ownerContext) Carried(owners []*Owner) ([]*Owner, context.Context) {
	return append(owners, c.owner), c.Context
}

// A Carrier is a context that adds owners to its parent. It returns itself as the value of
// CarrierKey.
type Carrier interface {
	// Carried appends those owners, and also returns the parent.
	Carried(owners []*Owner) (all []*Owner, parent context.Context)
}

// CarrierKey is the key of the innermost Carrier of a context.
type CarrierKey struct{}

// CarriedOwners returns all owners that ctx carries, including those that have ended.
func CarriedOwners(ctx context.Context) (owners []*Owner) {
	for {
		carrier, found := ctx.Value(CarrierKey{}).(Carrier)
		if !found {
			return owners
		}
		owners, ctx = carrier.Carried(owners)
	}
}

// AppendOwner appends the hold's owner.
func (h *Hold) AppendOwner(owners []*Owner) []*Owner { return append(owners, h.owner) }
