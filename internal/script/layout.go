package script

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// A layout decides which operations may share a script call.
//
// A sharding proxy sends a script to the server of its first key and does not check the
// others. A lock that is acquired in another lock's call could thus be written to the
// wrong server, while a second client acquires it on the right one. Both would trust it.
// So operations on different locks are combined only with evidence:
//
//	endpoint                                 may share a call
//	a cluster client                         keys of one slot; the server checks them
//	another client that got CROSSSLOT        keys of one slot with the same prefix
//	a cluster client with its own slot map   keys with the same hash tag
//	a recent probe found a single server     keys whose prefix the probe included
//	anything else                            operations with the same first key
//
// The last row needs no evidence. Every operation has the lock's own key first, so all
// of them run on one server, and no other command accesses the auxiliary keys. That
// holds even if the proxy would hash those keys elsewhere.
type layout struct {
	cluster  bool        // the client is a cluster client
	byTag    bool        // it has its own slot map
	separate atomic.Bool // by option, or because a probe found a proxy
	proxied  atomic.Bool // a probe found a proxy
	bySlot   atomic.Bool
	unsafe   atomic.Bool // see ErrUnroutable
	evidence atomic.Pointer[evidence]

	mu        sync.Mutex
	started   time.Time     // of the latest probe
	finished  chan struct{} // closed when that probe has finished
	nextProbe time.Time
}

// evidence is the immutable result of a probe that found a single server.
type evidence struct {
	at      time.Time
	space   keySpace          // of the random keys
	samples map[string]string // one probed key for each prefix
}

const (
	// Evidence is refreshed while it is in use, and expires otherwise, because an
	// endpoint can be given more servers.
	refreshAfter = time.Minute
	expireAfter  = 2 * time.Minute

	// maxPrefixes bounds the evidence. With so many prefixes on one server, they are
	// taken to be data, and it covers all keys.
	maxPrefixes = 64

	// maxProbeWait is how long a caller may be delayed by a probe.
	maxProbeWait = 100 * time.Millisecond
)

// covers reports whether the evidence applies to a key. e may be nil.
func (e *evidence) covers(key string) bool {
	if e == nil || !e.space.contains(key) {
		return false
	}
	if len(e.samples) >= maxPrefixes {
		return true
	}
	_, ok := e.samples[prefix(key)]
	return ok
}

func (e *evidence) add(key string) {
	if e.space.contains(key) && !e.covers(key) {
		e.samples[prefix(key)] = key
	}
}

// prefix returns the part of a key that a routing rule is likely to match: its segments
// without the last one, up to the first that looks like an ID. An ID starts with a digit
// or has more than two, and is not the first segment. For "v1:orders:42:lock" the prefix
// is "v1:orders:".
func prefix(key string) string {
	end, digits := 0, 0
	for i := range len(key) {
		switch c := key[i]; {
		case '0' <= c && c <= '9':
			if digits++; end > 0 && (i == end || digits > 2) {
				return key[:end]
			}
		case c < 'A' || c == '_' || c == '|':
			end, digits = i+1, 0
		}
	}
	return key[:end]
}

// newerThan returns the evidence if it is younger than age, otherwise nil.
func (l *layout) newerThan(age time.Duration) *evidence {
	if e := l.evidence.Load(); e != nil && time.Since(e.at) < age {
		return e
	}
	return nil
}

// A group identifies keys that may share a script call. The zero value is the single
// server that a probe found.
type group struct {
	slot int // plus one
	name string
}

// groupOf returns the group of a key, given the unexpired evidence.
func (l *layout) groupOf(key string, e *evidence) group {
	switch {
	case l.separate.Load():
		return group{name: key}
	case l.byTag:
		return group{name: tagOrKey(key)}
	case l.cluster:
		return group{slot: keys.Slot(key) + 1}
	case l.bySlot.Load(): // a proxy may choose among several clusters by prefix
		return group{slot: keys.Slot(key) + 1, name: prefix(key)}
	case e.covers(key):
		return group{}
	}
	return group{name: key}
}

// tagOrKey returns the hash tag of a key in braces, or the key if it has none. Unlike
// equal slots, equal tags survive a hook that adds a prefix.
func tagOrKey(key string) string {
	if open := strings.IndexByte(key, '{'); open >= 0 {
		if length := strings.IndexByte(key[open:], '}'); length > 1 {
			return key[open : open+length+1]
		}
	}
	return key
}

// check returns an error if the keys of one operation may be on different servers.
func (l *layout) check(op *Op, e *evidence) error {
	if op.members == nil {
		if len(op.Keys) > 1 && l.unsafe.Load() {
			return ErrUnroutable
		}
		return nil
	}
	first := l.groupOf(op.Keys[0], e)
	for i := range op.members {
		if l.groupOf(op.members[i].Keys[0], e) != first {
			return ErrSplit
		}
		if err := l.check(&op.members[i], e); err != nil {
			return err
		}
	}
	return nil
}

// CanShareCall reports whether two keys can be in one operation.
func (s *Sender) CanShareCall(key, other string) bool {
	e := s.layout.newerThan(expireAfter)
	return s.layout.groupOf(key, e) == s.layout.groupOf(other, e)
}

// IsCluster reports whether the endpoint is known to be a cluster.
func (s *Sender) IsCluster() bool { return s.layout.bySlot.Load() }

// IsProxied reports whether the endpoint is known to be a proxy.
func (s *Sender) IsProxied() bool { return s.layout.proxied.Load() }

// mayBeOneServer reports whether the endpoint is not known to be a cluster or a proxy.
func (l *layout) mayBeOneServer() bool { return !l.separate.Load() && !l.bySlot.Load() }

// AwaitProbe gives a probe of these keys a moment to finish, if one is due. Callers that
// prefer a single atomic operation call it before CanShareCall. It uses at most a quarter
// of the time until ctx's deadline.
func (s *Sender) AwaitProbe(ctx context.Context, stop <-chan struct{}, keys []string) {
	limit := time.Now().Add(maxProbeWait)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline)/4 < maxProbeWait {
		limit = time.Now().Add(time.Until(deadline) / 4)
	}
	for range 2 { // the first probe may have been started for other keys
		fresh := s.layout.newerThan(refreshAfter)
		if !s.layout.mayBeOneServer() ||
			!slices.ContainsFunc(keys, func(key string) bool { return !fresh.covers(key) }) {
			return
		}
		started, finished := s.startProbe(keys)
		timer := time.NewTimer(min(time.Until(limit), maxProbeWait-time.Since(started)))
		defer timer.Stop()
		select {
		case <-finished:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		case <-stop:
			return
		}
	}
}

// refreshEvidence starts a probe if the operations are on several locks and fresh
// evidence does not cover them. It does not wait.
func (s *Sender) refreshEvidence(items []item) {
	if !s.layout.mayBeOneServer() ||
		!slices.ContainsFunc(items, func(it item) bool { return it.key() != items[0].key() }) {
		return
	}
	fresh := s.layout.newerThan(refreshAfter)
	if slices.ContainsFunc(items, func(it item) bool { return !fresh.covers(it.key()) }) {
		keys := make([]string, len(items))
		for i, it := range items {
			keys[i] = it.key()
		}
		s.startProbe(keys)
	}
}

// startProbe starts a probe in the background, unless one is running or has just failed.
// It returns the start time and completion signal of the latest probe.
func (s *Sender) startProbe(keys []string) (started time.Time, finished <-chan struct{}) {
	l := &s.layout
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); !now.Before(l.nextProbe) {
		done := make(chan struct{})
		l.started, l.finished = now, done
		l.nextProbe = now.Add(abandonAfter) // replace it if it hangs
		go func() {                         // ends with the client's own timeouts
			defer close(done)
			pause := s.collectEvidence(keys)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.nextProbe = time.Now().Add(pause)
		}()
	}
	return l.started, l.finished
}

// collectEvidence probes the new keys and the prefixes that are already known. It
// returns the minimum pause before the next probe.
func (s *Sender) collectEvidence(keys []string) (pause time.Duration) {
	next := &evidence{at: time.Now(), space: keySpace{like: keys[0]}, samples: map[string]string{}}
	wanted := &evidence{samples: map[string]string{}}
	if e := s.layout.newerThan(expireAfter); e != nil {
		next.space, wanted.samples = e.space, maps.Clone(e.samples)
	}
	for _, key := range keys {
		wanted.add(key)
	}
	probed := slices.AppendSeq(slices.Clone(keys[:min(len(keys), maxOps)]), maps.Values(wanted.samples))
	slices.Sort(probed)
	probed = slices.Compact(probed)

	permitted, err := s.probe(s.rdb, next.space, probed)
	if next.space.narrow(err) {
		permitted, err = s.probe(s.rdb, next.space, probed)
	}
	s.layout.learn(err)
	switch {
	case ClassOf(err) == Refused, errors.Is(err, errHelloFailed):
		return refreshAfter // each attempt may be logged by the server
	case err != nil:
		return time.Second
	}
	for _, key := range permitted {
		next.add(key)
	}
	s.layout.evidence.Store(next)
	if slices.ContainsFunc(keys, func(key string) bool { return !next.covers(key) }) {
		return 10 * time.Second // the ACL is the reason, so the next probe is unlikely to help
	}
	return 0
}

// learn records what the error of a probe shows about the endpoint. That is permanent.
func (l *layout) learn(err error) {
	switch {
	case errors.Is(err, ErrUnroutable):
		l.unsafe.Store(true)
		fallthrough
	case errors.Is(err, ErrSharded), errors.Is(err, ErrNoHello):
		l.proxied.Store(true)
		l.separate.Store(true)
	case redis.HasErrorPrefix(err, "CROSSSLOT"):
		l.bySlot.Store(true)
	}
}

// FindProxy probes the endpoint with keys that start like the given one. It returns
// ErrSharded, ErrNoHello or ErrUnroutable if it finds a proxy, and otherwise nil, also
// if the probe fails. Only the Redis client's own timeouts bound it.
func (s *Sender) FindProxy(key string) error {
	if s.cluster != nil {
		return nil
	}
	_, err := s.probe(s.rdb, keySpace{like: key}, nil)
	s.layout.learn(err)
	if errors.Is(err, ErrSharded) || errors.Is(err, ErrNoHello) || errors.Is(err, ErrUnroutable) {
		return err
	}
	return nil
}
