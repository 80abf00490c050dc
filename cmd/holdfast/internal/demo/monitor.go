package demo

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A snapshot is the state of the lock in Redis at one time. It is read directly from the
// keys, not through a holdfast client.
type snapshot struct {
	sent   time.Time
	leases map[string][]time.Duration // remaining lease of each key, by holderOf
	quorum int                        // number of keys needed to hold the lock
	queue  []string                   // owners in the fair queue, head first
	err    error
}

// remaining returns how much longer holder excludes other workers, and how many keys it
// holds. The duration is 0 if it holds only a minority of a quorum lock's keys.
func (snap snapshot) remaining(holder string) (ttl time.Duration, keys int) {
	ttls := slices.Sorted(slices.Values(snap.leases[holder]))
	switch {
	case len(ttls) < snap.quorum || len(ttls) == 0:
		return 0, len(ttls)
	case snap.quorum == 1:
		return ttls[0], len(ttls) // a multi lock stops excluding when its first key expires
	}
	return ttls[len(ttls)-snap.quorum], len(ttls)
}

// pollInterval is the time between snapshots, and pollTimeout limits each one.
const (
	pollInterval = 50 * time.Millisecond
	pollTimeout  = 2 * time.Second
)

// A monitor takes snapshots of the lock.
type monitor struct {
	kind    string
	names   []string
	readers []*inspect.Reader // one per server of the lock
}

func newMonitor(kind, prefix string, rdbs []redis.UniversalClient) *monitor {
	m := &monitor{kind: kind, names: lockNamesFor(kind)}
	for _, rdb := range rdbs {
		m.readers = append(m.readers, inspect.New(rdb, prefix))
	}
	return m
}

// takeSnapshot queries all servers concurrently. It ignores failed servers of a quorum
// lock as long as a majority replies.
func (m *monitor) takeSnapshot(ctx context.Context) snapshot {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	snap := snapshot{sent: time.Now(), leases: map[string][]time.Duration{}, quorum: len(m.readers)/2 + 1}
	replies, failures := make([][]inspect.Lock, len(m.readers)), make([]error, len(m.readers))
	var requests sync.WaitGroup
	for i, r := range m.readers {
		requests.Go(func() { // returns within pollTimeout
			replies[i], failures[i] = r.Locks(ctx, m.names...)
			if failures[i] == nil && m.kind == semaphoreKind {
				failures[i] = r.Count(ctx, replies[i])
			}
		})
	}
	requests.Wait()
	replied := 0
	for i, locks := range replies {
		if failures[i] == nil {
			replied++
		}
		for _, lock := range locks {
			m.add(&snap, lock)
		}
	}
	if replied < snap.quorum {
		snap.err = errors.Join(failures...)
	}
	return snap
}

func (m *monitor) add(snap *snapshot, lock inspect.Lock) {
	for _, h := range lock.Holders {
		holder := holderOf(m.kind, h.Owner)
		left := lock.TTL
		if lock.Kind.Counter() {
			left = h.Left
		}
		snap.leases[holder] = append(snap.leases[holder], left)
	}
	for _, place := range lock.Queue {
		snap.queue = append(snap.queue, place.Owner)
	}
}

// poll sends a snapshot every pollInterval until ctx is canceled.
func (m *monitor) poll(ctx context.Context, snapshots chan<- snapshot) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case snapshots <- m.takeSnapshot(ctx):
		case <-ctx.Done():
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
