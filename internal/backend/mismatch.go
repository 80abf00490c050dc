package backend

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"
)

// maxMismatchLogs is how many mismatches a MismatchLog allows per minute. A program with
// a name per customer may have thousands.
const maxMismatchLogs = 10

// A MismatchLog limits the warnings about names whose stored setting differs from the one
// that the program gave. It remembers which pairs of key and setting have been compared,
// so that each is normally logged once. The zero value is ready to use, and is safe for
// concurrent use.
type MismatchLog struct {
	// A pair's hash selects a slot and replaces the hash that is there. The memory is
	// therefore fixed, and a pair that was replaced is compared again.
	compared [512]atomic.Uint64
	logs     EventLimit
}

var mismatchSeed = maphash.MakeSeed()

func (m *MismatchLog) slot(key string, setting int64) (slot *atomic.Uint64, hash uint64) {
	hash = maphash.String(mismatchSeed, key) + uint64(setting)
	return &m.compared[hash%uint64(len(m.compared))], hash
}

// IsCompared reports whether the pair has been recorded.
func (m *MismatchLog) IsCompared(key string, setting int64) bool {
	slot, hash := m.slot(key, setting)
	return slot.Load() == hash
}

// Record records a pair that needs no warning.
func (m *MismatchLog) Record(key string, setting int64) {
	slot, hash := m.slot(key, setting)
	slot.Store(hash)
}

// MayLog reports whether to log a pair's mismatch, and if so records the pair. Of several
// concurrent calls for one pair, only one succeeds.
func (m *MismatchLog) MayLog(key string, setting int64) bool {
	slot, hash := m.slot(key, setting)
	if slot.Load() == hash {
		return false
	}
	m.logs.mu.Lock()
	defer m.logs.mu.Unlock()
	if slot.Load() == hash || !m.logs.allow(maxMismatchLogs, time.Minute) {
		return false
	}
	slot.Store(hash)
	return true
}

// An EventLimit counts the events of the current period. The zero value is ready to use,
// and is safe for concurrent use.
type EventLimit struct {
	mu    sync.Mutex
	start time.Time
	count int
}

// Allow counts an event and returns true, unless the period already has limit events.
func (l *EventLimit) Allow(limit int, period time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.allow(limit, period)
}

func (l *EventLimit) allow(limit int, period time.Duration) bool {
	if now := time.Now(); now.Sub(l.start) >= period {
		l.start, l.count = now, 0
	}
	if l.count == limit {
		return false
	}
	l.count++
	return true
}
