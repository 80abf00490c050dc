package interop

import (
	"errors"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A handle binds an actor to a lock. Its methods report errors as test failures.
type handle struct {
	f *fixture
	actor
	side string
	lock spec
}

// newHandle returns a new owner of client p, bound to the fixture's lock.
func (f *fixture) newHandle(p client) *handle { return &handle{f, p.actor(), p.side(), f.spec} }

// on returns a handle of the same owner for another lock.
func (h *handle) on(s spec) *handle { return &handle{h.f, h.actor, h.side, s} }

// as returns a handle of the same owner for another kind of lock with the same name.
func (h *handle) as(kind string) *handle { return h.on(spec{kind, h.lock.names}) }

func (h *handle) call(op string, wait, lease time.Duration) result {
	h.f.Helper()
	got := h.do(call{op, h.lock, wait, lease})
	if got.err != nil {
		h.f.Fatalf("%s: %s %v: %v", h.side, op, h.lock, got.err)
	}
	return got
}

// acquire waits for the lock. A lease of 0 selects the watchdog.
func (h *handle) acquire(lease time.Duration) result {
	h.f.Helper()
	got := h.call("lock", 0, lease)
	if !got.ok {
		h.f.Fatalf("%s: lock %v: got false, want true", h.side, h.lock)
	}
	return got
}

// begin starts an acquisition in the background, and returns the channel of its result.
func (h *handle) begin(op string, wait, lease time.Duration) <-chan result {
	if java, ok := h.actor.(*remoteActor); ok && h.side == "Java" {
		h.f.sleepers = append(h.f.sleepers, java)
	}
	pending := make(chan result, 1)
	go func() { pending <- h.do(call{op, h.lock, wait, lease}) }() // callLimit bounds it
	return pending
}

// try calls tryLock and reports whether it acquired the lock.
func (h *handle) try(wait, lease time.Duration) bool {
	h.f.Helper()
	got := h.do(call{"tryLock", h.lock, wait, lease})
	// A quorum member has only 500 ms to reply. If it is late, the lock is not acquired.
	late := h.lock.kind == "red" && errors.Is(got.err, holdfast.ErrUnavailable)
	if got.err != nil && !late {
		h.f.Fatalf("%s: tryLock %v: %v", h.side, h.lock, got.err)
	}
	return got.ok
}

func (h *handle) unlock() result {
	h.f.Helper()
	return h.call("unlock", 0, 0)
}

func (h *handle) force() bool {
	h.f.Helper()
	return h.call("forceUnlock", 0, 0).ok
}

func (h *handle) wantTry(want bool) {
	h.f.Helper()
	var wait time.Duration
	if want && h.f.kind.isGroup() {
		wait = redistest.HangTimeout // a failed attempt is rolled back in the background
	}
	if got := h.try(wait, 0); got != want {
		h.f.Errorf("%s: tryLock %v: got %v, want %v", h.side, h.lock, got, want)
	}
}

// wantUnlockRefused checks that unlocking fails because the owner does not hold the lock.
// Redisson's RedLock never reports that, so it may also succeed.
func (h *handle) wantUnlockRefused() {
	h.f.Helper()
	silent := h.side == "Java" && h.lock.kind == "red"
	if got := h.do(call{"unlock", h.lock, 0, 0}); !isRefused(got.err) && (got.err != nil || !silent) {
		h.f.Errorf("%s: unlock %v by a non-holder: got %v, want a refusal", h.side, h.lock, got.err)
	}
}

// wantState checks the results of isLocked, isHeld and holdCount for this owner.
func (h *handle) wantState(locked, held bool, count int64) {
	h.f.Helper()
	h.wantQuery("isLocked", locked, func(a result) bool { return a.ok == locked })
	h.wantQuery("isHeld", held, func(a result) bool { return a.ok == held })
	h.wantQuery("holdCount", count, func(a result) bool { return a.number == count })
}

// wantTTL checks the TTL that the library reports. Up to a third of want may have
// elapsed, which is the watchdog's renewal interval. A want of 0 means a free lock.
func (h *handle) wantTTL(want time.Duration) {
	h.f.Helper()
	h.wantQuery("ttl", want, func(a result) bool {
		if want == 0 {
			return a.number == -2
		}
		return a.number <= want.Milliseconds() && a.number >= want.Milliseconds()*2/3
	})
}

// wantQuery checks the result of a query. In a cluster, Redisson may read from a replica
// that lags behind, so its queries are repeated until they succeed.
func (h *handle) wantQuery(op string, want any, matches func(result) bool) {
	h.f.Helper()
	got := h.call(op, 0, 0)
	for end := time.Now().Add(redistest.HangTimeout); !matches(got) && h.side == "Java" && h.f.deployment.cluster != nil && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
		got = h.call(op, 0, 0)
	}
	if !matches(got) {
		h.f.Errorf("%s: %s %v: got %v, %d, want %v", h.side, op, h.lock, got.ok, got.number, want)
	}
}

// field returns the owner's field in the lock's hash.
func (h *handle) field() string {
	if h.lock.kind == "write" {
		return strings.TrimSuffix(h.owner(), ":write") + ":write" // a Java owner ID lacks the suffix
	}
	return h.owner()
}

func isRefused(err error) bool { return errors.Is(err, errRefused) }
