package interop

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A MultiLock or RedLock consists of plain locks, which the other side can use singly or
// in its own groups. A held member blocks a MultiLock but not a RedLock, groups in
// opposite orders exclude each other and make progress, and a fixed lease applies to
// every member.
func TestMultiLocksAndRedLocksAreSharedWithRedisson(t *testing.T) {
	runCases(t, []testCase{
		{"group: its members are locks", "multi red", membersAreLocks},
		{"group: a member is held", "multi red", memberIsHeld},
		{"group: overlapping, in opposite orders", "multi red", overlapping},
		{"group: lease of the members", "multi red", membersLease},
	})
}

// member returns the spec of a group's member as a plain lock.
func (f *fixture) member(i int) spec { return spec{"lock", f.spec.names[i : i+1]} }

// Holding a group holds each member, and unlocking it admits a waiter for one member.
func membersAreLocks(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	one.acquire(0)
	f.awaitAllMembers(f.spec.names)
	for i := range f.spec.names {
		two.on(f.member(i)).wantTry(false)
	}
	pending := two.on(f.member(1)).begin("lock", 0, 0)
	f.awaitWaiter(f.member(1))
	one.unlock()
	if got := f.await(pending, 4*time.Second); got.err != nil || !got.ok {
		f.Errorf("lock of a member after the group's unlock: got %v, %v, want the lock", got.ok, got.err)
	}
	two.on(f.member(1)).unlock()
	f.wantNoKeys()
}

// The other side holds one member. A MultiLock fails and releases the rest, while a
// RedLock succeeds with the rest. Neither changes the held member.
func memberIsHeld(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	taken := two.on(f.member(1))
	taken.acquire(0)
	before := f.holdCounts(f.spec.names[1])
	red := f.kind.id == "red"
	for _, wait := range []time.Duration{0, redistest.ShortLease} {
		if got := one.try(wait, 0); got != red {
			f.Errorf("tryLock with a held member and a wait of %v: got %v, want %v", wait, got, red)
		}
		if red {
			two.wantTry(false)
			one.unlock()
		}
		redistest.Eventually(f, 5*time.Second, "the other members are free", func() bool {
			return f.holdCounts(f.spec.names[0]) == "" && f.holdCounts(f.spec.names[2]) == ""
		})
		f.wantHoldCounts(f.spec.names[1], before)
	}
	if !red {
		pending := one.begin("lock", 0, 0)
		f.awaitWaiter(f.spec)
		taken.unlock()
		if got := f.await(pending, 20*time.Second); got.err != nil || !got.ok {
			f.Errorf("lock after the member's release: got %v, %v, want the lock", got.ok, got.err)
		}
		one.unlock()
	} else {
		taken.unlock()
	}
	f.wantNoKeys()
}

// Groups that share members, listed in opposite orders by the two sides, exclude each
// other and all make progress.
//
// Redisson acquires members in the given order, and abandons a round after 1.5 s per
// member. Two Java groups in opposite orders can livelock that way for minutes, so all
// groups of one side use the same order.
func overlapping(f *fixture) {
	const turns = 5
	name := func(i int) string { return fmt.Sprintf("%s:%d", f.name, i) }
	forward := spec{f.kind.id, []string{name(1), name(2), name(3)}}
	backward := spec{f.kind.id, []string{name(4), name(3), name(2)}}
	if f.kind.id == "red" { // only majorities of the same members always intersect
		backward.names[0] = name(1)
	}
	f.spec = spec{f.kind.id, []string{name(1), name(2), name(3), name(4)}} // for wantNoKeys
	done := make(chan error, 4)
	for i, p := range []client{f.first, f.second, f.first, f.second} {
		h := f.newHandle(p).on([]spec{forward, backward}[i%2])
		w := &stressWorker{admin: f.deployment.admin, name: fmt.Sprint(p.side(), " ", i)}
		go func() { // callLimit bounds each call
			for range turns {
				if got := h.do(call{op: "lock", lock: h.lock}); got.err != nil {
					done <- got.err
					return
				}
				w.criticalSection(name(2) + " and " + name(3))
				if got := h.do(call{op: "unlock", lock: h.lock}); got.err != nil {
					done <- got.err
					return
				}
			}
			if len(w.stats.Violations) > 0 {
				done <- fmt.Errorf("%q", w.stats.Violations)
				return
			}
			done <- nil
		}()
	}
	for range 4 {
		select {
		case err := <-done:
			if err != nil {
				f.Error(err)
			}
		case <-time.After(50 * time.Second):
			f.Fatal("timed out waiting for the groups to finish their turns")
		}
	}
	f.wantNoKeys()
}

// Every member of a group with a fixed lease has that lease.
func membersLease(f *fixture) {
	one, two := f.newHandle(f.first), f.newHandle(f.second)
	if !one.try(redistest.HangTimeout, 20*time.Second) {
		f.Fatal("tryLock: got false, want true")
	}
	f.awaitAllMembers(f.spec.names)
	for i := range f.spec.names {
		two.on(f.member(i)).wantTTL(20 * time.Second)
		two.on(f.member(i)).wantState(true, false, 0)
	}
	one.unlock()
	f.wantNoKeys()
}

// Both sides use a RedLock on three independent servers, and one server is killed. They
// can still acquire the lock on the other two, and still exclude each other.
func TestASharedRedLockSurvivesTheLossOfOneServer(t *testing.T) {
	skipInCore(t)
	if !slices.ContainsFunc(kinds, kind.isGroup) {
		return
	}
	t.Parallel()
	for _, javaFirst := range []bool{false, true} {
		direction := map[bool]string{false: "Go first", true: "Java first"}[javaFirst]
		t.Run(direction, func(t *testing.T) {
			t.Parallel()
			defer func() {
				results.note("RedLock on three servers, one killed, %s: passed %v", direction, !t.Failed())
			}()
			overThreeServers(t, javaFirst)
		})
	}
}

func overThreeServers(t *testing.T, javaFirst bool) {
	f := newFixture(t, &deployment{name: "three servers"}, kind{name: "RedLock", id: "red", members: 3}, "over three servers")
	var servers []*redistest.Server
	var goClients []*goClient
	var javaClients []*remoteClient
	for range 3 {
		server := redistest.Start(t)
		d := &deployment{server: server, admin: server.Client(t), clients: map[string]client{}}
		g, j := d.client(t, "Go", settings{}).(*goClient), d.client(t, "Java", settings{}).(*remoteClient)
		t.Cleanup(g.close)
		t.Cleanup(j.close)
		servers, goClients, javaClients = append(servers, server), append(goClients, g), append(javaClients, j)
	}
	goClients[0].members = goClients
	javaClients[0].members = []string{javaClients[0].name, javaClients[1].name, javaClients[2].name}
	f.first, f.second = goClients[0], javaClients[0]
	if javaFirst {
		f.first, f.second = f.second, f.first
	}

	one, two := f.newHandle(f.first), f.newHandle(f.second)
	wantAcquired := func(h *handle) {
		f.Helper()
		if !h.try(9*time.Second, 60*time.Second) {
			f.Errorf("%s: tryLock: got false, want true", h.side)
		}
	}
	wantAcquired(one)
	two.wantTry(false)
	one.unlock()
	wantAcquired(two)
	one.wantTry(false)
	servers[2].Kill()
	one.wantTry(false)
	two.unlock() // Redisson retries the dead server for about five seconds
	wantAcquired(one)
	two.wantTry(false)
	one.unlock()
}
