package quorum_test

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// closingLease is a watchdog lease that the tests can see expire.
const closingLease = time.Second

// holdQuorumOnAllServers acquires a quorum lock on three new servers, and waits until all
// of them have its key.
func holdQuorumOnAllServers(t *testing.T, opts ...holdfast.Option) (servers []*redistest.Server, clients []*holdfast.Client, h holdfast.Hold) {
	t.Helper()
	var members []holdfast.Lock
	for range 3 {
		s := redistest.Start(t)
		c := groups.NewClient(t, s.Addr(), opts...)
		servers, clients, members = append(servers, s), append(clients, c), append(members, c.RLock("orders"))
	}
	h = groups.MustLock(t, clients[0].RedLock(members...))
	for _, s := range servers {
		redistest.Eventually(t, time.Second, "all members have joined", func() bool { return groups.CountKeys(t, s, "orders") == 1 })
	}
	return servers, clients, h
}

// The hold survives the closing of one of three clients, and ends with ErrClosed at the
// second. The remaining member is then no longer renewed, and expires.
func TestAQuorumHoldEndsOnceAMajorityOfItsClientsIsClosed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		servers, clients, h := holdQuorumOnAllServers(t, holdfast.WithWatchdogTimeout(closingLease))
		_ = clients[0].Close()
		groups.WantErr(t, "Err with two of three", h.Err(), nil)
		_ = clients[1].Close()
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err with one of three", h.Err(), holdfast.ErrClosed)
		redistest.Eventually(t, 3*closingLease, "the last member expires", func() bool { return groups.CountKeys(t, servers[2], "orders") == 0 })
		groups.AwaitEmpty(t, servers...)
	})
}

// The hold survives the closing of one client, and is lost when another server is
// flushed. Extend and Unlock return ErrLost, and the closed client's member is released
// instead of being left to expire.
func TestUnlockOfALostQuorumHoldReleasesTheMemberOfAClosedClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		servers, clients, h := holdQuorumOnAllServers(t) // the default lease outlasts the test
		_ = clients[0].Close()
		groups.WantErr(t, "Err with two of three", h.Err(), nil)
		servers[1].Do(groups.TestContext(t), "FLUSHALL")
		groups.WantErr(t, "Extend", h.Extend(groups.TestContext(t), time.Minute), holdfast.ErrLost)
		groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
		groups.AwaitEmpty(t, servers...)
	})
}

// Two of the quorum member's three clients are closed, and the hold ends with ErrClosed.
// All keys stay until Unlock removes them, because the work may still be running.
func TestClosingAQuorumMembersMajorityEndsTheMultiHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := groups.MustLock(t, f.multiWithPlain())
		redistest.Eventually(t, time.Second, "all members have joined", func() bool { return f.holdsAllMembers(h, 1) })
		for _, c := range f.clients[1:] {
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		if n := f.lockedServers() + groups.CountKeys(t, f.servers[0], "plain"); n != 4 {
			t.Errorf("got %d keys, want all, because the work may be running", n)
		}
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// The hold ends with ErrClosed. The quorum lock's keys are not released, but expire with
// their leases, after which Unlock returns ErrLost.
func TestClosingAPlainMembersClientStopsTheRenewalOfAQuorumMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(closingLease))
		c := groups.NewClient(t, f.servers[0].Addr(), holdfast.WithWatchdogTimeout(closingLease))
		h := groups.MustLock(t, f.clients[0].MultiLock(c.RLock("plain"), f.lock))
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		if n := f.lockedServers(); n != 3 {
			t.Errorf("got %d keys of the quorum lock, want 3, because the work may be running", n)
		}
		redistest.Eventually(t, 3*closingLease, "the quorum lock's keys expire", func() bool { return f.lockedServers() == 0 })
		groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
	})
}

// The hold survives the closing of one client of the quorum member. Later the quorum's
// majority or the plain member is lost, so Extend and Unlock return ErrLost. The closed
// client's key must not be left to expire.
func TestUnlockOfALostMultiHoldReleasesAClosedClientsQuorumKey(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(f *quorumFixture){
		"the majority":   func(f *quorumFixture) { f.servers[2].Do(groups.TestContext(f.T), "DEL", "orders") },
		"another member": func(f *quorumFixture) { f.servers[0].Do(groups.TestContext(f.T), "DEL", "plain") },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newQuorumFixture(t, 3)
			h := groups.MustLock(t, f.multiWithPlain())
			redistest.Eventually(t, time.Second, "all members have joined", func() bool { return f.lockedServers() == 3 })
			if err := f.clients[1].Close(); err != nil {
				t.Fatal(err)
			}
			groups.WantErr(t, "Err with two of three", h.Err(), nil)
			lose(f)
			groups.WantErr(t, "Extend", h.Extend(groups.TestContext(t), time.Minute), holdfast.ErrLost)
			groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
			f.awaitFree(2 * time.Second)
		})
	}
}
