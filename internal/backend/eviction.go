package backend

import (
	"cmp"
	"time"
)

// evictionPace is how long each hold of the client postpones the next verification after an
// eviction. A shared cache evicts all the time, and this limits its load to about 100 holds a
// second. A client with up to 50 holds verifies them at nearly every poll. With 1,000 or more,
// renewals of the default lease are as frequent.
const evictionPace = 10 * time.Millisecond

// An evictionWatch schedules the verifications of one server's holds after evictions. They end
// the holds whose keys are gone, and mark the other keys as recently used.
//
// It is separate from checkHolds, because an eviction is no symptom of a failover, and a long
// verification must not delay the detection of one.
type evictionWatch struct {
	running  bool      // a verification is running, and owns the other fields
	verified time.Time // the Confirmer's LatestEviction at the latest verification
	next     time.Time // the earliest time for another one
}

// verifyAfterEviction starts a verification of the holds on the server of key, if that has
// evicted keys since the previous one and the pace allows it. That does not apply while locks are
// endangered, because the server then has fewer than 1,000 keys with a TTL.
func (b *Backend) verifyAfterEviction(s *watchedServer, key string) {
	w, e := &b.failovers, &s.evictions
	latest, endangered := b.Confirmer.LatestEviction(key)
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.running || !latest.After(e.verified) || now.Before(e.next) && !endangered {
		return
	}
	w.start(s, &e.running, func() (symptom bool) {
		e.next = now.Add(time.Duration(b.Watchdog.Len()) * evictionPace)
		if w.handler.VerifyHolds(b.Topology.ServerOf(key), true) {
			e.verified = latest
		}
		return false
	})
}

// warnOfEviction logs that the server of key has a policy that can evict locks.
func (b *Backend) warnOfEviction(key, policy string) {
	args := []any{"policy", policy}
	if server := cmp.Or(b.Topology.ServerOf(key), b.Server.Address()); server != "" {
		args = append(args, "server", server)
	}
	b.Warn("Redis may evict held locks when its memory is full; set maxmemory-policy to noeviction", args...)
}
