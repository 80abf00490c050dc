package holding

import (
	"context"
	"iter"

	"github.com/holdfast-go/holdfast/internal/relay"
)

// A Carrier is a context that adds owners to its parent. The carriers of a context form a
// list, which can be read later without calling the application's contexts.
type Carrier interface {
	// Carried appends those owners, and also returns the next carrier or nil.
	Carried(owners []*Owner) (all []*Owner, outer Carrier)
	// Hold returns the hold that added them, and also the next carrier or nil.
	Hold() (h WorkHold, outer Carrier)
}

// CarriedHolds returns the holds of a carrier, which may be nil, starting with the innermost.
func CarriedHolds(innermost Carrier) iter.Seq[WorkHold] {
	return func(yield func(WorkHold) bool) {
		for carrier := innermost; carrier != nil; {
			var h WorkHold
			if h, carrier = carrier.Hold(); !yield(h) {
				return
			}
		}
	}
}

// CarrierKey is the key for which a Carrier returns itself.
type CarrierKey struct{}

// CarrierOf returns the innermost Carrier of ctx, or nil.
func CarrierOf(ctx context.Context) Carrier {
	carrier, _ := ctx.Value(CarrierKey{}).(Carrier)
	return carrier
}

// An ownerContext is a context that carries the owner of one hold.
type ownerContext struct {
	relay.Context
	hold  *Hold
	outer Carrier
}

func (c *ownerContext) Value(key any) any {
	switch key {
	case c.hold.owner.Resource.ContextKey:
		return c.hold.owner
	case CarrierKey{}:
		return c
	}
	return c.Context.Value(key)
}

// Carried implements Carrier.
func (c *ownerContext) Carried(owners []*Owner) ([]*Owner, Carrier) {
	return append(owners, c.hold.owner), c.outer
}

// Hold implements Carrier.
func (c *ownerContext) Hold() (WorkHold, Carrier) { return c.hold, c.outer }
