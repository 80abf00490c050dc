package holding

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/relay"
)

// A Carrier is a context that adds owners to its parent. The carriers of a context form a
// list, which can be read later without calling the application's contexts.
type Carrier interface {
	// Carried appends those owners, and also returns the next carrier or nil.
	Carried(owners []*Owner) (all []*Owner, outer Carrier)
}

// CarrierKey is the key for which a Carrier returns itself.
type CarrierKey struct{}

// CarrierOf returns the innermost Carrier of ctx, or nil.
func CarrierOf(ctx context.Context) Carrier {
	carrier, _ := ctx.Value(CarrierKey{}).(Carrier)
	return carrier
}

// An ownerContext is a context that carries one owner.
type ownerContext struct {
	relay.Context
	owner *Owner
	outer Carrier
}

func (c *ownerContext) Value(key any) any {
	switch key {
	case c.owner.Resource.ContextKey:
		return c.owner
	case CarrierKey{}:
		return c
	}
	return c.Context.Value(key)
}

// Carried implements Carrier.
func (c *ownerContext) Carried(owners []*Owner) ([]*Owner, Carrier) {
	return append(owners, c.owner), c.outer
}
