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
// memory.lua has the rule, which cannot foresee a server that fills up and empties again
// between two readings.
type memoryReading struct {
	policy     string // empty if the server evicts nothing
	evicted    int64
	endangered bool      // it is about to evict locks
	sent       time.Time // of the witness
}

// isDue reports whether the next witness should replace m, which may be nil. With a
// Confirmation, that spares most batches the cost of INFO.
func (m *memoryReading) isDue() bool { return m == nil || time.Since(m.sent) >= witnessLife/2 }

// parseMemory decodes the result of memory.lua, which is empty if it was not read.
func parseMemory(value any) (m memoryReading, valid bool) {
	values, valid := value.([]any)
	if len(values) != 3 {
		return m, valid && len(values) == 0
	}
	m.policy, valid = values[0].(string)
	numbers, err := Reply{Values: values[1:]}.Ints(2)
	if err != nil {
		return m, false
	}
	m.evicted, m.endangered = numbers[0], numbers[1] == 1
	return m, valid
}

// recordMemory stores what a witness that was sent at the given time has read.
func (f *Confirmer) recordMemory(p *primary, m memoryReading, sent time.Time) {
	m.sent = sent
	p.memory.Store(&m)
}

// refusal returns why the server grants no new locks, or nil. m may be nil.
func (m *memoryReading) refusal() error {
	if m == nil || !m.endangered {
		return nil
	}
	return evictionError(m.policy)
}

// version returns the part of Identity.Version that evictions change. m may be nil.
func (m *memoryReading) version() string {
	if m.refusal() == nil {
		return ""
	}
	return fmt.Sprint(" ", m.evicted)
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
	if m := f.stateOf(f.topology.ServerOf(key)).memory.Load(); m != nil && (m.evicted > 0 || m.endangered) {
		return m.policy
	}
	return ""
}
