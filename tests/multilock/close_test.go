package multilock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// closingLease is a watchdog lease that the tests can see expire.
const closingLease = time.Second

// The client of one member is closed. The hold and a waiting Lock both end with
// ErrClosed. The keys stay until Unlock, which succeeds and removes them.
func TestClosingOneClientEndsAMultiLocksHoldsAndWaits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		l := f.both()
		h := mustLock(t, l)
		got := make(chan error, 1)
		go func() {
			_, err := f.both().Lock(testContext(t))
			got <- err
		}()
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes", func() bool {
			channels, err := f.first.Do(testContext(t), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) > 0
		})
		if err := f.b.Close(); err != nil {
			t.Error(err)
		}
		if err := <-got; !errors.Is(err, holdfast.ErrClosed) {
			t.Errorf("Lock: got %v, want ErrClosed", err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		wantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		if a, b := countKeys(t, f.first, "a"), countKeys(t, f.second, "b"); a != 1 || b != 1 {
			t.Errorf("after Close: got keys %d and %d, want both", a, b)
		}
		mustUnlock(t, h)
		awaitEmpty(t, f.first, f.second)
	})
}

// The hold ends with an ErrClosed that names the closed client's member. The other
// client's member is not released, because the work may still be running. It expires with
// its lease.
func TestClosingOneClientStopsTheRenewalOfAllMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t, holdfast.WithWatchdogTimeout(closingLease))
		h := mustLock(t, f.both())
		if err := f.a.Close(); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		wantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		wantErrText(t, "Err", h.Err(), `"a"`)
		if n := countKeys(t, f.second, "b"); n != 1 {
			t.Errorf("got %d keys on the other server, want 1, because the work may be running", n)
		}
		redistest.Eventually(t, 3*closingLease, "the other client's member expires", func() bool { return countKeys(t, f.second, "b") == 0 })
		awaitEmpty(t, f.first, f.second)
	})
}

func TestUnlockAfterCloseReleasesAllMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		h := mustLock(t, f.both())
		if err := f.a.Close(); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		mustUnlock(t, h)
		awaitEmpty(t, f.first, f.second)
	})
}

// The multi hold ends with ErrClosed, but the member's own hold belongs to an open client
// and is still renewed. After the other member has expired, the multi hold's Unlock
// returns ErrLost and leaves the reentered member locked.
func TestAReenteredMemberSurvivesClosingAnotherClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t, holdfast.WithWatchdogTimeout(closingLease))
		outer := mustLock(t, f.both())
		memberHold := mustLockWith(t, outer.Context(testContext(t)), f.b.RLock("b"))
		if err := f.a.Close(); err != nil {
			t.Fatal(err)
		}
		wantErr(t, "the group's hold", outer.Err(), holdfast.ErrClosed)
		select {
		case <-memberHold.Done():
			t.Fatalf("the member's own hold: %v", memberHold.Err())
		case <-time.After(2 * closingLease): // it must be renewed meanwhile
		}
		wantErr(t, "Unlock after the closed client's member expired", outer.Unlock(testContext(t)), holdfast.ErrLost)
		if n := countKeys(t, f.second, "b"); n != 1 {
			t.Errorf("got %d keys, want 1 for the member's own hold", n)
		}
		mustUnlock(t, memberHold)
		awaitEmpty(t, f.first, f.second)
	})
}

// A multi lock has acquired its members and is restarting their fixed leases. Close
// interrupts it, and Lock returns ErrClosed.
func TestCloseDoesNotWaitForAnUnansweredLeaseRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := faultproxy.New(t, redistest.StartClusterNode(t).Addr(), 1)
		c := newClient(t, proxy.Addr())
		// They are in three slots, so their leases are restarted once all are held.
		l := c.MultiLock(c.RLock("a"), c.RLock("b"), c.RLock("c"))
		if err := l.Do(testContext(t), func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		gate := make(chan struct{})
		defer close(gate)
		proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Runs("rlock.renew") {
				return faultproxy.Gate(gate)
			}
			return faultproxy.Pass
		})
		result := make(chan error, 1)
		go func() {
			_, err := l.Lock(testContext(t), holdfast.WithLease(time.Minute))
			result <- err
		}()
		redistest.Eventually(t, 10*time.Second, "the lease restart is sent", func() bool { return len(proxy.Log()) > 0 })
		start := time.Now()
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Second { // the reply timeout is 3 s
			t.Errorf("Close: got a duration of %v, want at most 2s", took)
		}
		wantErr(t, "Lock", <-result, holdfast.ErrClosed)
	})
}

// holdQuorumOnAllServers acquires a quorum lock on three new servers, and waits until all
// of them have its key.
func holdQuorumOnAllServers(t *testing.T, opts ...holdfast.Option) (servers []*redistest.Server, clients []*holdfast.Client, h holdfast.Hold) {
	t.Helper()
	var members []holdfast.Lock
	for range 3 {
		s := redistest.Start(t)
		c := newClient(t, s.Addr(), opts...)
		servers, clients, members = append(servers, s), append(clients, c), append(members, c.RLock("orders"))
	}
	h = mustLock(t, clients[0].RedLock(members...))
	for _, s := range servers {
		redistest.Eventually(t, time.Second, "all members have joined", func() bool { return countKeys(t, s, "orders") == 1 })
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
		wantErr(t, "Err with two of three", h.Err(), nil)
		_ = clients[1].Close()
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		wantErr(t, "Err with one of three", h.Err(), holdfast.ErrClosed)
		redistest.Eventually(t, 3*closingLease, "the last member expires", func() bool { return countKeys(t, servers[2], "orders") == 0 })
		awaitEmpty(t, servers...)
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
		wantErr(t, "Err with two of three", h.Err(), nil)
		servers[1].Do(testContext(t), "FLUSHALL")
		wantErr(t, "Extend", h.Extend(testContext(t), time.Minute), holdfast.ErrLost)
		wantErr(t, "Unlock", h.Unlock(testContext(t)), holdfast.ErrLost)
		awaitEmpty(t, servers...)
	})
}

// Two of the quorum member's three clients are closed, and the hold ends with ErrClosed.
// All keys stay until Unlock removes them, because the work may still be running.
func TestClosingAQuorumMembersMajorityEndsTheMultiHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := mustLock(t, f.multiWithPlain())
		redistest.Eventually(t, time.Second, "all members have joined", func() bool { return f.holdsAllMembers(h, 1) })
		for _, c := range f.clients[1:] {
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		wantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		if n := f.lockedServers() + countKeys(t, f.servers[0], "plain"); n != 4 {
			t.Errorf("got %d keys, want all, because the work may be running", n)
		}
		mustUnlock(t, h)
		awaitEmpty(t, f.servers...)
	})
}

// The hold ends with ErrClosed. The quorum lock's keys are not released, but expire with
// their leases, after which Unlock returns ErrLost.
func TestClosingAPlainMembersClientStopsTheRenewalOfAQuorumMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(closingLease))
		c := newClient(t, f.servers[0].Addr(), holdfast.WithWatchdogTimeout(closingLease))
		h := mustLock(t, f.clients[0].MultiLock(c.RLock("plain"), f.lock))
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		redistest.Await(t, time.Second, "the hold ends", h.Done())
		wantErr(t, "Err", h.Err(), holdfast.ErrClosed)
		if n := f.lockedServers(); n != 3 {
			t.Errorf("got %d keys of the quorum lock, want 3, because the work may be running", n)
		}
		redistest.Eventually(t, 3*closingLease, "the quorum lock's keys expire", func() bool { return f.lockedServers() == 0 })
		wantErr(t, "Unlock", h.Unlock(testContext(t)), holdfast.ErrLost)
	})
}

// The hold survives the closing of one client of the quorum member. Later the quorum's
// majority or the plain member is lost, so Extend and Unlock return ErrLost. The closed
// client's key must not be left to expire.
func TestUnlockOfALostMultiHoldReleasesAClosedClientsQuorumKey(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(f *quorumFixture){
		"the majority":   func(f *quorumFixture) { f.servers[2].Do(testContext(f.T), "DEL", "orders") },
		"another member": func(f *quorumFixture) { f.servers[0].Do(testContext(f.T), "DEL", "plain") },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newQuorumFixture(t, 3)
			h := mustLock(t, f.multiWithPlain())
			redistest.Eventually(t, time.Second, "all members have joined", func() bool { return f.lockedServers() == 3 })
			if err := f.clients[1].Close(); err != nil {
				t.Fatal(err)
			}
			wantErr(t, "Err with two of three", h.Err(), nil)
			lose(f)
			wantErr(t, "Extend", h.Extend(testContext(t), time.Minute), holdfast.ErrLost)
			wantErr(t, "Unlock", h.Unlock(testContext(t)), holdfast.ErrLost)
			f.awaitFree(2 * time.Second)
		})
	}
}
