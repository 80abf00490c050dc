package engine

import "github.com/holdfast-go/holdfast/internal/holding"

// ResourceOf returns the client, key and driver of l. The caller must not modify the
// result.
func ResourceOf(l *Lock) *holding.Resource { return &l.resource }

// EngineOf returns the Engine that created l, or nil if its client is nil.
func EngineOf(l *Lock) *Engine { return l.engine }

// TraitsOf returns the traits of l's type.
func TraitsOf(l *Lock) *Traits { return l.traits }
