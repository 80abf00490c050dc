package script

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file has what the client knows about the evictions of each server.
//
// A server that evicts a lock grants it again while its holder still trusts it. So a server
// refuses new owners, as it would with the policy noeviction, while it is evicting keys and has
// little else to evict (see witness/memory.lua). One that is merely full must grant locks,
// because their holders may be the workers that free its memory. On any server, holders verify
// their locks after an eviction; see eviction.go in package backend.
//
// Redis only counts its evictions, so it takes two readings to show that they are recent.

const (
	// evictionWindow is how long a server counts as evicting after its count has grown, and the
	// longest time between two readings that show such growth.
	evictionWindow = 3 * time.Second
	// readingInterval is the least time between two readings.
	readingInterval = 250 * time.Millisecond
	// holdersDelay is how long holders may need to notice an eviction.
	holdersDelay = time.Second
	// ampleMemory is more than a server is expected to fill between a reading and a loss.
	ampleMemory = 256 << 20
)

// A memoryReading is what a witness has found out about evictions. It is immutable once it
// is stored.
type memoryReading struct {
	policy     string // empty if the server evicts nothing
	evicted    int64
	free       int64 // bytes below maxmemory
	endangered bool  // an eviction is likely to hit a lock

	server string    // the replication ID
	sent   time.Time // of the witness
	// Of the latest readings that found recent evictions, and evictions of an unknown age.
	// Each is zero if there was none.
	recentAt, undatedAt time.Time
}

// isDue reports whether the next witness should replace m, which may be nil. With a
// Confirmation, that spares most batches the cost of INFO.
func (m *memoryReading) isDue() bool { return m == nil || time.Since(m.sent) >= readingInterval }

// parseMemory decodes the result of memory.lua, which is empty if it was not read.
func parseMemory(value any) (m memoryReading, valid bool) {
	values, valid := value.([]any)
	if len(values) != 4 {
		return m, valid && len(values) == 0
	}
	m.policy, valid = values[0].(string)
	numbers, err := Reply{Values: values[1:]}.Ints(3)
	if err != nil {
		return m, false
	}
	m.evicted, m.free, m.endangered = numbers[0], numbers[1], numbers[2] == 1
	return m, valid
}

// after returns m with the times of its evictions, given the previous reading, which may be nil.
func (m memoryReading) after(previous *memoryReading) *memoryReading {
	// Another server has its own count, and a policy that evicts nothing reports none.
	continues := previous != nil && previous.server == m.server && previous.policy != ""
	if continues {
		m.recentAt, m.undatedAt = previous.recentAt, previous.undatedAt
	}
	switch {
	case m.evicted == 0, continues && m.evicted == previous.evicted:
	case continues && m.evicted > previous.evicted && m.sent.Sub(previous.sent) <= evictionWindow:
		m.recentAt = m.sent
	default: // a count also falls in CONFIG RESETSTAT, or if witnesses overtake each other
		m.undatedAt = m.sent
	}
	return &m
}

// An evictionWarning reports once that a server of the client can evict locks.
type evictionWarning struct {
	// OnEvictionPolicy, if not nil, is called with a key of that server, unless CheckEviction has
	// come first. It must be set before the first operation.
	OnEvictionPolicy func(key, policy string)
	warned           atomic.Bool
}

// recordMemory stores what a witness has read on the server with the given replication ID,
// unless a witness that was sent later has been faster.
func (f *Confirmer) recordMemory(p *primary, m memoryReading, server string, sent time.Time) {
	m.server, m.sent = server, sent
	for {
		latest := p.memory.Load()
		if latest != nil && latest.sent.After(sent) || p.memory.CompareAndSwap(latest, m.after(latest)) {
			break
		}
	}
	if m.policy != "" && f.OnEvictionPolicy != nil && !f.warned.Swap(true) {
		f.OnEvictionPolicy(p.marker, m.policy)
	}
}

// refusal returns why the server grants no new locks, or nil. m may be nil.
func (m *memoryReading) refusal() error {
	switch {
	case m == nil || !m.endangered:
	case m.sent.Sub(m.recentAt) < evictionWindow:
		return evictionError(m.policy)
	case m.sent.Sub(m.undatedAt) < holdersDelay:
		return readingDelay{&RecoveryError{Since: m.undatedAt, Until: m.sent.Add(readingInterval), Grace: true}}
	}
	return nil
}

// needsSecondReading reports whether a readingDelay has passed, and the next acquire has to send
// the witness that decides. m may be nil.
func (m *memoryReading) needsSecondReading() bool {
	return m != nil && m.endangered && m.sent.Sub(m.undatedAt) < holdersDelay && m.isDue()
}

// A readingDelay keeps new owners out until later readings show whether the server is still
// evicting, and the holders have had time to notice. It wraps a grace period, so that a call waits for it in the same way.
type readingDelay struct{ pause *RecoveryError }

func (readingDelay) Error() string {
	return "holdfast: Redis has nearly reached maxmemory and has evicted keys; " +
		"new locks wait until the client has checked that it has stopped"
}

func (d readingDelay) Unwrap() error { return d.pause }

// An evictionError names the policy of a server that would evict a lock. Like Redis's own
// OOM error, it is a reply of the class Refused.
type evictionError string

func (policy evictionError) Error() string {
	return fmt.Sprintf("OOM Redis is evicting keys, and its maxmemory-policy %s would evict the lock; "+
		"add memory, and set the policy to noeviction", string(policy))
}

func (evictionError) RedisError() {}

// WouldBeEvicted reports whether err means that a lock was refused because Redis would evict
// it. A retry does not help, even if the acquire was executed and has to be rolled back.
func WouldBeEvicted(err error) bool { return errors.As(err, new(evictionError)) }

func (f *Confirmer) memoryOf(key string) memoryReading {
	return *cmp.Or(f.stateOf(f.topology.ServerOf(key)).memory.Load(), new(memoryReading))
}

// EvictionPolicy returns the policy of the server of key if eviction may have deleted the
// key, and otherwise "". It does not block. The latest reading of a short hold precedes its
// loss, so a server that has evicted nothing is ruled out only if it had ample memory.
func (f *Confirmer) EvictionPolicy(key string) string {
	if m := f.memoryOf(key); m.evicted > 0 || m.free < ampleMemory {
		return m.policy
	}
	return ""
}

// LatestEviction returns when the client last learned of evictions on the server of key, or the
// zero time. endangered is whether they are likely to have hit locks.
func (f *Confirmer) LatestEviction(key string) (at time.Time, endangered bool) {
	m := f.memoryOf(key)
	if m.recentAt.After(m.undatedAt) {
		return m.recentAt, m.endangered
	}
	return m.undatedAt, m.endangered
}

// CheckEviction returns the error with which a master refuses new locks because it would evict
// them. It returns nil if it refuses none, or if its memory cannot be read. The caller reports
// the master's policy, so OnEvictionPolicy is not called afterward.
func (f *Confirmer) CheckEviction(ctx context.Context, master redis.UniversalClient) error {
	f.warned.Store(true)
	source := stripComments(infoPart + memoryPart + "return readMemory()")
	read := func(previous *memoryReading) *memoryReading {
		sent := time.Now()
		m, _ := parseMemory(Do(ctx, master, "eval", source, 0).Val())
		m.sent = sent
		return m.after(previous)
	}
	first := read(nil)
	if first.refusal() == nil {
		return nil
	}
	select {
	case <-time.After(readingInterval):
	case <-ctx.Done():
	}
	if err := read(first).refusal(); WouldBeEvicted(err) {
		return err
	}
	return nil
}
