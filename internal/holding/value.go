package holding

import (
	"github.com/holdfast-go/holdfast/internal/lockvalue"
	"github.com/holdfast-go/holdfast/internal/script"
)

// This file attaches the value of WithValue to an owner's operations. Package lockvalue
// explains how it is stored.

// StoreValue wraps an acquire of the owner, so that it also stores the owner's value.
// Without a value, it returns acquire unchanged.
func (o *Owner) StoreValue(acquire script.Op) script.Op {
	if o.Resource.HoldValue == "" {
		return acquire
	}
	// Like a release, the acquire notifies others, and may be the client's first command.
	return lockvalue.Store(acquire, o.ID, o.Resource.HoldValue, o.backend.PublishMode.ReleaseCommand())
}

// KeepValue is like StoreValue, for any other operation that may change whether or how
// long the owner holds the lock. It never blocks.
func (o *Owner) KeepValue(op script.Op) script.Op {
	if o.Resource.HoldValue == "" {
		return op
	}
	return lockvalue.Keep(op, o.ID, o.Resource.HoldValue, o.backend.PublishMode.Command())
}
