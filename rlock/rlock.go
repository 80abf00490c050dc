package rlock

import (
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/locking"
)

// Lock is the plain reentrant lock that [github.com/holdfast-go/holdfast.Client.RLock]
// returns. Its methods are documented at [locking.Lock]. It is safe for concurrent use.
type Lock = engine.Lock

// New returns the lock with the given name, stored in Redis under key. It is for
// holdfast's own use. Applications call [github.com/holdfast-go/holdfast.Client.RLock].
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Lock {
	options := locking.NewLockOptions("a plain lock",
		[]string{"WithPolling", "WithRenewedLease", "WithoutReentry", "WithValue"}, opts...)
	return e.NewLock(Driver{}, name, key, options)
}
