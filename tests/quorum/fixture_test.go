package quorum_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A quorumFixture is a quorum lock of "orders" on several servers, each behind a fault
// proxy. All its slices are indexed by member.
type quorumFixture struct {
	*testing.T
	servers []*redistest.Server
	proxies []*faultproxy.Proxy
	clients []*holdfast.Client // through the proxies
	lock    holdfast.Lock      // through the proxies
	members []holdfast.Lock    // the members of lock
	direct  []holdfast.Lock    // the same locks, of other clients and without the proxies
}

func newQuorumFixture(t *testing.T, n int, opts ...holdfast.Option) *quorumFixture {
	t.Helper()
	f := &quorumFixture{T: t}
	var members []holdfast.Lock
	var first *holdfast.Client
	for range n {
		s := redistest.Start(t)
		proxy := faultproxy.New(t, s.Addr(), 1)
		c := groups.NewClient(t, proxy.Addr(), opts...)
		t.Cleanup(func() { proxy.BlackHole(false) }) // otherwise Close would wait for replies
		if first == nil {
			first = c
		}
		f.servers, f.proxies, f.clients = append(f.servers, s), append(f.proxies, proxy), append(f.clients, c)
		members = append(members, c.RLock("orders"))
		f.direct = append(f.direct, groups.NewClient(t, s.Addr()).RLock("orders"))
	}
	f.lock, f.members = first.RedLock(members...), members
	groups.MustUnlock(t, f.lockAllMembers()) // load the scripts on all servers
	groups.AwaitEmpty(t, f.servers...)
	return f
}

// multiWithPlain returns a multi lock of the quorum lock and of "plain" on server 0.
func (f *quorumFixture) multiWithPlain() holdfast.Lock {
	return f.clients[0].MultiLock(f.lock, f.clients[0].RLock("plain"))
}

// useLongReadTimeout gives member i a client that waits 10 s for a reply.
func (f *quorumFixture) useLongReadTimeout(i int) {
	f.members[i] = groups.NewClientWithTimeout(f.T, f.proxies[i].Addr(), 10*time.Second).RLock("orders")
	f.lock = f.clients[0].RedLock(f.members...)
}

// blackHole starts or stops dropping all traffic of the given members.
func (f *quorumFixture) blackHole(on bool, members ...int) {
	for _, i := range members {
		f.proxies[i].BlackHole(on)
	}
}

// injectFault applies d to member i's commands that contain word, which is the name of an
// operation or of a lock.
func (f *quorumFixture) injectFault(i int, word string, d faultproxy.Decision) {
	f.proxies[i].Decide(func(cmd faultproxy.Command) faultproxy.Decision {
		if cmd.Runs(word) {
			return d
		}
		return faultproxy.Pass
	})
}

// lockAllMembers acquires the lock, and waits until the members beyond the majority have
// joined the hold.
func (f *quorumFixture) lockAllMembers(opts ...holdfast.AcquireOption) holdfast.Hold {
	f.Helper()
	h := groups.MustLock(f.T, f.lock, opts...)
	redistest.Eventually(f.T, time.Second, "all members are held", func() bool { return f.holdsAllMembers(h, 1) })
	return h
}

// holdsAllMembers reports whether h holds every member count times. The keys in Redis
// would not prove that, because a member that replies late may be released again.
func (f *quorumFixture) holdsAllMembers(h holdfast.Hold, count int) bool {
	for _, m := range f.members {
		if n, err := m.HoldCount(h.Context(groups.TestContext(f.T))); n != count || err != nil {
			return false
		}
	}
	return true
}

// lockedServers counts the running servers on which the lock's key exists.
func (f *quorumFixture) lockedServers() (n int) {
	for _, s := range f.servers {
		if s.Running() {
			n += groups.CountKeys(f.T, s, "orders")
		}
	}
	return n
}

// awaitFree waits until no running server has the lock's key.
func (f *quorumFixture) awaitFree(within time.Duration) {
	f.Helper()
	redistest.Eventually(f.T, within, "all keys are removed", func() bool { return f.lockedServers() == 0 })
}

// hasSubscriber reports whether a waiter is subscribed to a lock's channel on server i.
func (f *quorumFixture) hasSubscriber(i int) bool {
	channels, _ := f.servers[i].Do(groups.TestContext(f.T), "PUBSUB", "CHANNELS", "redisson_lock__channel*").Val().([]any)
	return len(channels) > 0
}

// wantNoMajority checks that err reports an unavailable majority, not contention, and
// that it names the given members.
func (f *quorumFixture) wantNoMajority(err error, members ...int) {
	f.Helper()
	if errors.Is(err, holdfast.ErrNotAcquired) {
		f.Errorf("got %v, want an error that is not ErrNotAcquired", err)
	}
	groups.WantErrText(f.T, "TryLock", err, "majority", "orders")
	f.wantMembersNamed("TryLock", err, members...)
}

// wantMembersNamed checks that err identifies the given members by their servers, since
// they all have the same name.
func (f *quorumFixture) wantMembersNamed(op string, err error, members ...int) {
	f.Helper()
	for _, i := range members {
		groups.WantErrText(f.T, op, err, fmt.Sprintf(`member "orders" on %s/0`, f.proxies[i].Addr()))
	}
}

// startQuorumServers starts n servers without proxies. Each call of newLock returns a
// quorum lock on them with new clients, as another process would have.
func startQuorumServers(t *testing.T, n int) (servers []*redistest.Server, newLock func(opts ...holdfast.Option) holdfast.Lock) {
	for range n {
		servers = append(servers, redistest.Start(t))
	}
	return servers, func(opts ...holdfast.Option) holdfast.Lock {
		var locks []holdfast.Lock
		var first *holdfast.Client
		for _, s := range servers {
			c := groups.NewClient(t, s.Addr(), opts...)
			if first == nil {
				first = c
			}
			locks = append(locks, c.RLock("orders"))
		}
		return first.RedLock(locks...)
	}
}
