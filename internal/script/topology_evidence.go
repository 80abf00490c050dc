package script

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// evidence is the result of probes that found a single server. It is immutable once it
// is stored in a Topology.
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

func (e *evidence) coversAll(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !e.covers(key) })
}

// with returns a copy of the evidence that also covers those keys that its space
// contains. e may be nil.
func (e *evidence) with(keys []string) *evidence {
	next := &evidence{samples: map[string]string{}}
	if e != nil {
		next.at, next.space = e.at, e.space
		maps.Copy(next.samples, e.samples)
	}
	for _, key := range keys {
		if next.space.contains(key) && !next.covers(key) {
			next.samples[prefix(key)] = key
		}
	}
	return next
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
func (t *Topology) newerThan(age time.Duration) *evidence {
	if e := t.evidence.Load(); e != nil && time.Since(e.at) < age {
		return e
	}
	return nil
}

// AwaitProbe gives a probe of these keys a moment to finish, if one is due. Callers that
// prefer a single atomic operation call it before CanShareCall. It uses at most a quarter
// of the time until ctx's deadline.
func (t *Topology) AwaitProbe(ctx context.Context, stop <-chan struct{}, keys []string) {
	limit := time.Now().Add(maxProbeWait)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline)/4 < maxProbeWait {
		limit = time.Now().Add(time.Until(deadline) / 4)
	}
	for range 2 { // the first probe may have been started for other keys
		fresh := t.newerThan(refreshAfter)
		if !t.needsEvidence() || fresh.coversAll(keys) {
			return
		}
		started, finished := t.startProbe(keys)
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
func (t *Topology) refreshEvidence(items []item) {
	if !t.needsEvidence() ||
		!slices.ContainsFunc(items, func(it item) bool { return it.key() != items[0].key() }) {
		return
	}
	fresh := t.newerThan(refreshAfter)
	if slices.ContainsFunc(items, func(it item) bool { return !fresh.covers(it.key()) }) {
		keys := make([]string, len(items))
		for i, it := range items {
			keys[i] = it.key()
		}
		t.startProbe(keys)
	}
}

// A probeSchedule limits how often evidence is collected.
type probeSchedule struct {
	mu       sync.Mutex
	started  time.Time     // of the latest probe
	finished chan struct{} // closed when that probe has finished
	next     time.Time     // no probe starts earlier
}

// startProbe starts a probe in the background, unless one is running or has just failed.
// It returns the start time and completion signal of the latest probe.
func (t *Topology) startProbe(keys []string) (started time.Time, finished <-chan struct{}) {
	p := &t.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); !now.Before(p.next) {
		done := make(chan struct{})
		p.started, p.finished = now, done
		p.next = now.Add(abandonAfter) // replace it if it hangs
		go func() {                    // ends with the client's own timeouts
			defer close(done)
			pause := t.collectEvidence(keys)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.next = time.Now().Add(pause)
		}()
	}
	return p.started, p.finished
}

// collectEvidence probes the new keys and the prefixes that are already known. It
// returns the minimum pause before the next probe.
func (t *Topology) collectEvidence(keys []string) (pause time.Duration) {
	next, wanted := &evidence{at: time.Now(), space: keySpace{like: keys[0]}}, &evidence{}
	if e := t.newerThan(expireAfter); e != nil {
		next.space, wanted.samples = e.space, e.samples
	}
	probed := slices.AppendSeq(slices.Clone(keys[:min(len(keys), maxOps)]), maps.Values(wanted.with(keys).samples))
	slices.Sort(probed)
	probed = slices.Compact(probed)

	permitted, err := t.probeAndLearn(t.rdb, &next.space, probed)
	switch {
	case ClassOf(err) == Refused, errors.Is(err, errHelloFailed):
		return refreshAfter // the server may log each probe
	case err != nil:
		return time.Second
	}
	next = next.with(permitted)
	t.evidence.Store(next)
	if !next.coversAll(keys) {
		return 10 * time.Second // the ACL is the reason, so the next probe is unlikely to help
	}
	return 0
}
