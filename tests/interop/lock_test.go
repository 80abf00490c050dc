package interop

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Each lock type behaves as one lock when a Go client and a Java client use the same
// name: for exclusion, reentry, leases, renewal, forced and refused unlocks, unusual
// names, waiting and read/write sharing. Each case's function states its outcome. Every
// case runs twice, once with each side acquiring first.
func TestLocksAreSharedWithRedisson(t *testing.T) { runCases(t, slices.Concat(cases, readWriteCases)) }

var cases = []testCase{
	{"exclusion", "", exclusion},
	{"hold counts", "lock fair write", holdCounts},
	{"reentry", "", reentry},
	{"fixed leases", "lock fair write", fixedLeases},
	{"force unlock", "lock fair write", forceUnlock},
	{"force unlock ends the hold", "lock fair write", forceUnlockEndsTheHold},
	{"a foreign unlock is refused", "", foreignUnlock},
	{"an unlock after expiry is refused", "", unlockAfterExpiry},
	{"names", "lock fair write", names},
	{"name mapper", "", nameMapper},
	{"lease expiry", "", leaseExpiry},
	{"watchdog", "", func(f *fixture) { watchdog(f, f.kind.id) }},
	{"a waiter leaves", "", waiterLeaves},
	{"many waiters", "", manyWaiters},
}

// While one side holds the lock, the other cannot acquire it, with or without a wait.
// After the unlock it can, and no keys remain at the end.
func exclusion(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(0)
	two.wantTry(false)
	start := now()
	if two.try(redistest.ShortLease, 0) {
		f.Error("tryLock while the other side holds the lock: got true, want false")
	}
	if waited := time.Duration(now() - start); waited < redistest.ShortLease-50*time.Millisecond {
		f.Errorf("duration of tryLock: got %v, want %v", waited, redistest.ShortLease)
	}
	if f.kind.id == "fair" && two.side == "Go" { // it leaves the queue in the background
		redistest.Eventually(f, time.Second, "the queue is empty", func() bool { return f.queueLength(f.name) == 0 })
	}
	one.unlock()
	two.wantTry(true)
	one.wantTry(false)
	two.unlock()
	f.wantNoKeys()
}

// Each side reports the state, hold count and TTL of the other side's lock correctly.
func holdCounts(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	two.wantState(false, false, 0)
	two.wantTTL(0)
	lease, ttl := time.Duration(0), 30*time.Second
	if one.side == "Java" && one.lock.kind == "write" {
		// Redisson adds up the leases of a reentered write lock. They are fixed here,
		// because its watchdog could reset the sum at any moment.
		lease, ttl = ttl, 2*ttl
	}
	one.acquire(lease)
	one.acquire(lease)
	f.wantHoldCounts(f.name, one.field()+"=2")
	if !strings.HasPrefix(one.owner(), f.first.id()) {
		f.Errorf("owner: got %q, want %q and a number", one.owner(), f.first.id())
	}
	one.wantState(true, true, 2)
	two.wantState(true, false, 0)
	two.wantTTL(ttl)
	one.unlock()
	one.wantState(true, true, 1)
	two.wantState(true, false, 0)
	two.wantTry(false)
	one.unlock()
	one.wantState(false, false, 0)
	two.wantState(false, false, 0)
	two.wantTTL(0)
	f.wantNoKeys()
}

// A reentered lock or group is free only after the last unlock.
func reentry(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(0)
	one.acquire(0)
	one.unlock()
	two.wantTry(false)
	one.unlock()
	two.wantTry(true)
	two.unlock()
	f.wantNoKeys()
}

// Both sides report a fixed lease as the lock's TTL.
func fixedLeases(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	if !one.try(0, 120*time.Second) {
		f.Fatal("tryLock: got false, want true")
	}
	two.wantTTL(120 * time.Second)
	one.wantTTL(120 * time.Second)
	one.unlock()
	if !two.try(redistest.HangTimeout, 80*time.Second) {
		f.Fatal("tryLock: got false, want true")
	}
	one.wantTTL(80 * time.Second)
	two.unlock()
	f.wantNoKeys()
}

// Force-unlocking the other side's lock frees it, and the former holder's unlock is
// refused.
func forceUnlock(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	if two.force() {
		f.Error("forceUnlock of a free lock: got true, want false")
	}
	one.acquire(0)
	if !two.force() {
		f.Error("forceUnlock of the other side's lock: got false, want true")
	}
	f.wantNoKeys()
	two.wantTry(true)
	one.wantUnlockRefused()
	f.wantHoldCounts(f.name, two.field()+"=1")
	two.unlock()
	f.wantNoKeys()
}

// A Go hold detects a force-unlock at its next renewal. A Java holder is not notified,
// but its watchdog must not recreate the key.
func forceUnlockEndsTheHold(f *fixture) {
	f.first = f.withSettings(f.first, settings{watchdog: redistest.ShortLease})
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(0)
	if !two.force() {
		f.Fatal("forceUnlock of the other side's lock: got false, want true")
	}
	if g, ok := one.actor.(*goActor); ok {
		select {
		case <-g.hold(f.spec).Done():
			if err := g.hold(f.spec).Err(); !errors.Is(err, holdfast.ErrLost) {
				f.Errorf("Err: got %v, want ErrLost", err)
			}
		case <-time.After(redistest.HangTimeout):
			f.Error("timed out waiting for the Go hold to end")
		}
	} else {
		time.Sleep(redistest.ShortLease)
	}
	f.wantNoKeys()
}

// Unlocking a lock that the other side holds is refused and changes nothing. Only Java
// can send such an unlock, because a Go caller has no hold.
func foreignUnlock(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(0)
	f.awaitAllMembers(f.spec.names)
	before := f.holdCounts(f.spec.names[0])
	two.wantUnlockRefused()
	f.wantHoldCounts(f.spec.names[0], before)
	two.wantTry(false)
	one.unlock()
	f.wantNoKeys()
}

// An unlock after the lease has expired is refused, and does not affect the new holder
// from the other side.
func unlockAfterExpiry(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(redistest.ShortLease)
	if f.kind.id == "red" { // Redisson would settle for the members that expire first
		for _, name := range f.spec.names {
			redistest.AwaitCleanup(f, f.deployment.admin, name)
		}
	}
	two.acquire(0)
	f.awaitAllMembers(f.spec.names)
	before := f.holdCounts(f.spec.names[0])
	one.wantUnlockRefused()
	f.wantHoldCounts(f.spec.names[0], before)
	one.wantTry(false)
	two.unlock()
	f.wantNoKeys()
}

// unusualNames returns names with braces, whitespace, Unicode and other special content.
func (f *fixture) unusualNames() []string {
	tag := fmt.Sprint(lockNumber.Add(1))
	odd := []string{"a{b" + tag, "a}b" + tag, "a{}b" + tag, "}{" + tag}
	if f.deployment.cluster != nil {
		odd = nil // the key and the channel would be in different slots, which both sides reject
	}
	return append(odd,
		"plain"+tag, "{tag}:"+tag, "pre{tag}post"+tag, "a{b}{c}"+tag, "{b}}"+tag, "with:colons:"+tag, "with spaces "+tag,
		" "+tag+" ", "naïve ☃ 日本語 "+tag, "emoji 🔒"+tag, `"quotes" 'and' \back\`+tag, "100% %s $1 *?["+tag, "tab\tnewline\n"+tag,
		strings.Repeat("x", 4096-len(tag))+tag, strings.Repeat("é", 2048-len(tag))+tag, "true"+tag, "null"+tag,
	)
}

// Both sides derive the same key and the same channel from a name.
func names(f *fixture) {
	for _, name := range f.unusualNames() {
		f.spec = f.kind.spec(name)
		one, two := f.newHandle(f.first), f.newHandle(f.second)
		one.acquire(0)
		if got := f.holdCounts(name); got != one.field()+"=1" {
			f.Errorf("hash %q: got %q, want %q", name, got, one.field()+"=1")
		}
		two.wantTry(false)
		pending := two.begin("lock", 0, 0)
		f.awaitWaiter(f.spec)
		one.unlock()
		if got := f.await(pending, 4*time.Second); got.err != nil { // without the message, Java waits 30 s
			f.Errorf("%q: %v", name, got.err)
		}
		two.unlock()
		f.wantNoKeys()
	}
}

// Clients with the same name mapper share a lock. A client without it uses another lock.
func nameMapper(f *fixture) {
	const prefix = "mapped:"
	plain := f.newHandle(f.second)
	f.first, f.second = f.withSettings(f.first, settings{prefix: prefix}), f.withSettings(f.second, settings{prefix: prefix})
	mapped := f.spec
	mapped.names = nil
	for _, name := range f.spec.names {
		mapped.names = append(mapped.names, prefix+name)
	}
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(0)
	f.awaitAllMembers(mapped.names) // or the next attempt could take a RedLock's last member
	two.wantTry(false)
	plain.wantTry(true)
	plain.unlock()
	if got := f.holdCounts(prefix + f.spec.names[0]); !strings.HasSuffix(got, "=1") {
		f.Errorf("hash %q: got %q, want a hold", prefix+f.spec.names[0], got)
	}
	pending := two.begin("lock", 0, 0)
	f.awaitWaiter(mapped)
	one.unlock()
	if got := f.await(pending, 4*time.Second); got.err != nil {
		f.Error(got.err)
	}
	two.unlock()
	f.wantNoKeys()
}

// When a lease expires, the other side's waiter acquires the lock without a message.
func leaseExpiry(f *fixture) {
	const lease = redistest.ShortLease
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	held := one.acquire(lease)
	got := two.acquire(0)
	after := time.Duration(got.end - held.start)
	if after < lease-100*time.Millisecond {
		f.Errorf("time between the acquisitions: got %v, want at least the lease of %v", after, lease)
	}
	two.unlock()
	f.wantNoKeys()
}

// The watchdog keeps a lock for two timeouts while the other side waits. The other side's
// watchdog renews a different lock meanwhile, and must not change this lock's TTL. holds
// is the kind of lock that the first side acquires.
func watchdog(f *fixture, holds string) {
	const period = 4 * time.Second
	first := f.withSettings(f.first, settings{watchdog: period})
	busy := f.withSettings(f.second, settings{watchdog: redistest.ShortLease})
	one, two := f.newHandle(first).as(holds), f.newHandle(busy)
	own := two.on(f.kind.spec(f.name + " own"))
	own.acquire(0)
	one.acquire(0)
	f.awaitAllMembers(f.spec.names)
	pending := two.begin("tryLock", 2*period, 0)
	for end := time.Now().Add(2 * period); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		left, err := f.deployment.admin.PTTL(f.Context(), f.spec.names[0]).Result()
		if err != nil {
			f.Fatal(err)
		}
		if left > period || left <= 0 {
			f.Errorf("TTL: got %v, want more than 0 and at most %v", left, period)
			break
		}
	}
	if got := f.await(pending, 5*time.Second); got.err != nil || got.ok {
		f.Errorf("tryLock of a renewed lock: got %v, %v, want false", got.ok, got.err)
	}
	one.unlock()
	own.unlock()
	f.wantNoKeys()
}

// A waiter that is interrupted or times out leaves nothing that blocks later callers.
// Redisson's groups ignore interrupts, so they only time out.
func waiterLeaves(f *fixture) {
	one, two, three := f.newHandle(f.first), f.newHandle(f.second), f.newHandle(f.second)
	one.acquire(0)
	if two.side == "Go" || !f.kind.isGroup() {
		pending := two.begin("lockInterruptibly", 0, 0)
		f.awaitWaiter(f.spec)
		two.interrupt()
		if got := f.await(pending, 5*time.Second); got.err == nil || got.ok {
			f.Errorf("interrupted lock call: got %v, %v, want an error", got.ok, got.err)
		}
	}
	if three.try(redistest.ShortLease, 0) {
		f.Error("tryLock while the other side holds the lock: got true, want false")
	}
	one.unlock()
	if f.kind.id != "fair" { // Java's queue entry remains; see waiterIsInterrupted
		three.wantTry(true)
		three.unlock()
		f.wantNoKeys()
	}
}

// Four waiters of each side all acquire the lock.
func manyWaiters(f *fixture) {
	holder := f.newHandle(f.first)
	holder.acquire(0)
	var handles []*handle
	var pending []<-chan result
	for i := range 8 {
		h := f.newHandle([]client{f.first, f.second}[i%2])
		handles, pending = append(handles, h), append(pending, h.begin("lock", 0, 0))
	}
	f.awaitWaiter(f.spec)
	holder.unlock()
	turns := make(chan error, len(handles))
	for i, h := range handles {
		go func() { // callLimit bounds it
			got := <-pending[i]
			if got.ok {
				got.err = h.do(call{"unlock", h.lock, 0, 0}).err
			} else if got.err == nil {
				got.err = fmt.Errorf("waiter %d got no turn", i)
			}
			turns <- got.err
		}()
	}
	for range handles {
		if err := <-turns; err != nil {
			f.Errorf("%v; the first client is %s, and the second %s", err, f.first.id(), f.second.id())
			for _, name := range f.spec.names {
				f.Logf("%s is held by %q", name, f.holdCounts(name))
			}
		}
	}
	redistest.Eventually(f, 5*time.Second, "the lock is free", func() bool { return f.holdCounts(f.spec.names[0]) == "" })
}
