package script

import (
	"errors"
	"fmt"
	"time"
)

// A memoryReading is what a witness has found out about evictions. It is immutable once it
// is stored.
//
// A server that evicts a lock grants it again while its holder still trusts it. So a server
// that is about to evict locks refuses new owners, as it would with the policy noeviction.
// The earlier holder learns of the loss at its next verification (see Identity.Version).
// witness.lua has the rule, which cannot foresee a server that fills up and empties again
// between two readings.
type memoryReading struct {
	policy  string // empty if the server evicts nothing
	evicted int64
	// endangered is the TTL below which it is about to evict locks. It is negative if that
	// applies to all.
	endangered time.Duration
	sent       time.Time // of the witness
}

// isDue reports whether the next witness should replace m, which may be nil. With a
// Confirmation, that spares most batches the cost of INFO.
func (m *memoryReading) isDue() bool { return m == nil || time.Since(m.sent) >= witnessLife/2 }

// UsualLease stands for the leases of a client's holds, which the witness does not know, and for
// any longer fixed lease, which runs down.
const UsualLease = 30 * time.Second

// endangers reports whether the server is about to evict a lock with the given lease, of which
// two thirds are left before a renewal. m may be nil.
func (m *memoryReading) endangers(lease time.Duration) bool {
	return m != nil && (m.endangered < 0 || lease/3*2 < m.endangered)
}

// An evictionError names the policy of a server that would evict a lock. Like Redis's own
// OOM error, it is a reply of the class Refused.
type evictionError string

func (policy evictionError) Error() string {
	return fmt.Sprintf("OOM Redis has nearly reached maxmemory, and its maxmemory-policy %s would evict the lock; "+
		"add memory, and set the policy to noeviction", string(policy))
}

func (evictionError) RedisError() {}

// WouldBeEvicted reports whether err means that a lock was refused because Redis would evict
// it. A retry does not help, even if the acquire was executed and has to be rolled back.
func WouldBeEvicted(err error) bool { return errors.As(err, new(evictionError)) }

// EvictionPolicy returns the policy of the server of key if eviction may have deleted the
// key, as far as the latest witness has shown. Otherwise it returns "".
func (f *Confirmer) EvictionPolicy(key string) string {
	if m := f.stateOf(f.topology.ServerOf(key)).memory.Load(); m != nil && (m.evicted > 0 || m.endangers(0)) {
		return m.policy
	}
	return ""
}
