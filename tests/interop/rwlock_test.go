package interop

import (
	"slices"
	"strings"
	"time"
)

// readWriteCases involve the read lock. The cases for all kinds use only the write lock.
var readWriteCases = []testCase{
	{"read: shared by both sides", "write", readTogether},
	{"read: names", "write", readNames},
	{"read: the longest lease is the TTL", "write", readLeases},
	{"read: watchdog", "write", func(f *fixture) { watchdog(f, "read") }},
	{"read: while holding the write lock", "write", readWhileWriting},
	{"read: downgrade", "write", downgrade},
	{"read: force unlock", "write", forceReaders},
	{"read: wake-up of a writer", "write", func(f *fixture) { wakeUps(f, "read", "write", (*handle).unlock) }},
	{"read: wake-up of a reader", "write", func(f *fixture) { wakeUps(f, "write", "read", (*handle).unlock) }},
}

// Readers of both sides hold the lock together, and exclude writers until the last one
// has released it.
func readTogether(f *fixture) {
	one, two := f.newHandle(f.first).as("read"), f.newHandle(f.second).as("read")
	writers := []*handle{f.newHandle(f.first), f.newHandle(f.second)}
	wantWritersExcluded := func() {
		f.Helper()
		for _, w := range writers {
			w.wantTry(false)
		}
	}
	one.acquire(0)
	two.acquire(0)
	two.acquire(0)
	f.wantFields(one.field()+"=1", two.field()+"=2")
	one.wantState(true, true, 1)
	two.wantState(true, true, 2)
	writers[0].wantState(false, false, 0)
	writers[1].wantState(false, false, 0)
	wantWritersExcluded()
	one.unlock()
	wantWritersExcluded()
	two.unlock()
	wantWritersExcluded()
	two.unlock()
	for _, w := range writers {
		w.wantTry(true)
		one.wantTry(false)
		two.wantTry(false)
		w.unlock()
	}
	f.wantNoKeys()
}

// wantFields checks the lock's hold counts, in any order.
func (f *fixture) wantFields(fields ...string) {
	f.Helper()
	slices.Sort(fields)
	f.wantHoldCounts(f.spec.names[0], strings.Join(fields, " "))
}

// Both sides derive the same lease key for a reader from a name.
func readNames(f *fixture) {
	for _, name := range f.unusualNames() {
		f.spec = f.kind.spec(name)
		one, two := f.newHandle(f.first).as("read"), f.newHandle(f.second).as("read")
		one.acquire(0)
		two.acquire(0)
		f.wantFields(one.field()+"=1", two.field()+"=1")
		for _, h := range []*handle{one, two} {
			if key := leasePrefix(name) + h.field() + ":rwlock_timeout:1"; f.deployment.admin.Exists(f.Context(), key).Val() != 1 {
				f.Errorf("%s: got no lease key, want %q", h.side, key)
			}
		}
		one.unlock()
		two.unlock()
		f.wantNoKeys()
	}
}

// leasePrefix returns the prefix of a lock's reader lease keys. Like prefixedName, it
// does not call the library.
func leasePrefix(name string) string {
	if strings.Contains(name, "{") {
		return name + ":"
	}
	return "{" + name + "}:"
}

// leaseKeys returns the lease keys of a lock's readers.
func (f *fixture) leaseKeys(name string) []string {
	f.Helper()
	keys, err := f.deployment.serverOf(name).Do(f.Context(), "KEYS", "*:rwlock_timeout:*").StringSlice()
	if err != nil {
		f.Fatal(err)
	}
	return slices.DeleteFunc(keys, func(key string) bool { return !strings.HasPrefix(key, leasePrefix(name)) })
}

// The lock's TTL is the longest lease among its readers, and shrinks when that reader
// releases.
func readLeases(f *fixture) {
	one, two := f.newHandle(f.first).as("read"), f.newHandle(f.second).as("read")
	for _, order := range [][2]*handle{{one, two}, {two, one}} {
		if !order[0].try(0, 12*time.Second) || !order[1].try(0, 24*time.Second) {
			f.Fatal("tryLock: got false, want true")
		}
		one.wantTTL(24 * time.Second)
		two.wantTTL(24 * time.Second)
		order[1].unlock()
		one.wantTTL(12 * time.Second)
		two.wantTTL(12 * time.Second)
		order[0].unlock()
		f.wantNoKeys()
	}
}

// A writer can also acquire the read lock. Other readers stay excluded while it writes.
func readWhileWriting(f *fixture) {
	writeLock, other := f.newHandle(f.first), f.newHandle(f.second)
	readLock := writeLock.as("read")
	writeLock.acquire(0)
	writer := writeLock.field()
	other.as("read").wantState(false, false, 0)
	readLock.acquire(0)
	f.wantFields(writer+"=1", readLock.field()+"=1")
	writeLock.wantState(true, true, 1)
	readLock.wantState(true, true, 1)
	other.wantState(true, false, 0)
	other.as("read").wantState(true, false, 0)
	other.as("read").wantTry(false)
	readLock.unlock()
	other.as("read").wantTry(false)
	writeLock.wantState(true, true, 1)
	writeLock.unlock()
	f.wantNoKeys()
}

// A writer that downgrades to reading admits waiting readers, but no writer. Redisson
// publishes nothing for a downgrade, so a Go reader relies on its fallback poll. A Java
// reader would sleep for 30 s, so it needs holdfast's message.
func downgrade(f *fixture) {
	one, two, writer := f.newHandle(f.first), f.newHandle(f.second).as("read"), f.newHandle(f.second)
	one.acquire(0)
	pending := two.begin("lock", 0, 0)
	f.awaitWaiter(f.spec)
	one.as("read").acquire(0)
	one.unlock()
	if got := f.await(pending, 15*time.Second); got.err != nil || !got.ok {
		f.Fatalf("read lock after the downgrade: got %v, %v, want the lock", got.ok, got.err)
	}
	writer.wantTry(false)
	one.as("read").unlock()
	writer.wantTry(false)
	two.unlock()
	writer.wantTry(true)
	writer.unlock()
	f.wantNoKeys()
}

// Force-unlocking the read lock removes the readers of both sides. Force-unlocking one
// side of the lock never removes a holder of the other.
func forceReaders(f *fixture) {
	one, two, writer := f.newHandle(f.first).as("read"), f.newHandle(f.second).as("read"), f.newHandle(f.first)
	one.acquire(0)
	two.acquire(0)
	if writer.force() {
		f.Error("forceUnlock of the write lock without a writer: got true, want false")
	}
	if !two.force() {
		f.Error("forceUnlock of the read lock: got false, want true")
	}
	f.wantHoldCounts(f.name, "")
	writer.acquire(0)
	one.wantUnlockRefused()
	two.wantUnlockRefused()
	if two.force() {
		f.Error("forceUnlock of the read lock without readers: got true, want false")
	}
	f.wantFields(writer.field() + "=1")
	writer.unlock()
	f.wantHoldCounts(f.name, "") // the readers' lease keys remain until they expire
}
