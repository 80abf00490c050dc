package multilock_test

import (
	"context"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A groupFixture is a multi lock or a quorum lock with the member "orders" on each of
// three servers.
type groupFixture struct {
	*fixture.Env // only for its helpers: it has no server
	servers      []*redistest.Server
	proxies      []*faultproxy.Proxy // one in front of each server
	clients      []*holdfast.Client  // one behind each proxy
	lock         holdfast.Lock       // belongs to clients
	other        holdfast.Lock       // belongs to clients that connect directly
}

// A newGroupFunc creates a multi lock or a quorum lock.
type newGroupFunc func(c *holdfast.Client, locks ...holdfast.Lock) holdfast.Lock

var groupKinds = map[string]newGroupFunc{
	"multi": (*holdfast.Client).MultiLock,
	"red":   (*holdfast.Client).RedLock,
}

// forEachGroupKind runs test in virtual time for the multi lock and the quorum lock.
func forEachGroupKind(t *testing.T, test func(t *testing.T, name string, newGroup newGroupFunc)) {
	t.Parallel()
	for name, newGroup := range groupKinds {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			test(t, name, newGroup)
		})
	}
}

func newGroupFixture(t *testing.T, newGroup newGroupFunc, opts ...holdfast.Option) *groupFixture {
	t.Helper()
	f := &groupFixture{Env: &fixture.Env{T: t}}
	var members, others []holdfast.Lock
	var direct *holdfast.Client
	for range 3 {
		s := redistest.Start(t)
		proxy := faultproxy.New(t, s.Addr(), 1)
		c := f.NewClient(f.Dial(proxy.Addr()), opts...)
		direct = f.NewClient(f.Dial(s.Addr()), opts...)
		f.servers, f.proxies, f.clients = append(f.servers, s), append(f.proxies, proxy), append(f.clients, c)
		members, others = append(members, c.RLock("orders")), append(others, direct.RLock("orders"))
		t.Cleanup(func() { proxy.BlackHole(false) })
	}
	f.lock, f.other = newGroup(f.clients[0], members...), newGroup(direct, others...)
	// Load the scripts through each member, because a quorum lock may skip a server.
	for _, l := range slices.Concat(members, others) {
		f.MustUnlock(f.MustLock(l))
	}
	f.awaitCleanup()
	return f
}

// awaitCleanup waits until no running server has a key or a subscription.
func (f *groupFixture) awaitCleanup() {
	f.Helper()
	for _, s := range f.servers {
		if !s.Running() {
			continue
		}
		redistest.Eventually(f, fixture.Timeout, "no key or subscription is left", func() bool {
			channels, err := s.Do(f.Ctx(), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) == 0 && len(s.LockKeys(f, "*")) == 0
		})
	}
}

// lockedServers returns the number of running servers on which "orders" is locked.
func (f *groupFixture) lockedServers() (n int) {
	f.Helper()
	for _, s := range f.servers {
		if s.Running() {
			n += int(s.Do(f.Ctx(), "EXISTS", "orders").Val().(int64))
		}
	}
	return n
}

// subscribedChannels returns the number of channels with a subscriber, on all servers.
func (f *groupFixture) subscribedChannels() (n int) {
	for _, s := range f.servers {
		channels, _ := s.Do(f.Ctx(), "PUBSUB", "CHANNELS").StringSlice()
		n += len(channels)
	}
	return n
}

// startSubscribedWaiter starts to wait for l, which must be held, and returns once the
// waiter has subscribed.
func (f *groupFixture) startSubscribedWaiter(ctx context.Context, l holdfast.Lock) *fixture.Waiter {
	f.Helper()
	before := f.subscribedChannels()
	w := fixture.StartWaiter(ctx, l)
	redistest.Eventually(f, fixture.Timeout, "the waiter is subscribed", func() bool { return f.subscribedChannels() > before })
	return w
}

// scriptCalls returns the number of EVALSHA commands that a server has executed.
func (f *groupFixture) scriptCalls(server int) int {
	f.Helper()
	return (&fixture.Env{T: f.T, Server: f.servers[server]}).CommandCount("evalsha")
}
