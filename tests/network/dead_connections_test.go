package network

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A site is a server whose connections can die without the client being told.
type site struct {
	client *holdfast.Client
	direct *holdfast.Client // whose connections live
	die    func()
}

// Over TLS go-redis cannot see that a server, or a balancer before it, has closed a connection.
func closedSite(z *fixture.Env) site {
	a := newAuthority(z.T)
	server, addr := startTLS(z.T, a)
	encrypted := func(o *redis.Options) { o.TLSConfig = &tls.Config{RootCAs: a.pool} }
	return site{z.NewClient(z.Dial(addr, encrypted)), z.NewClient(z.Dial(server.Addr())), func() {
		if err := server.Do(z.Ctx(), "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes").Err(); err != nil {
			z.Fatal(err)
		}
	}}
}

// opaqueSite is closedSite in virtual time: like TLS, it hides the socket from go-redis.
func opaqueSite(z *fixture.Env) site {
	server := redistest.Start(z.T)
	proxy := faultproxy.New(z.T, server.Addr(), 1)
	opaque := func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := simnet.Dial(ctx, network, addr)
			return struct{ net.Conn }{conn}, err
		}
	}
	return site{z.NewClient(z.Dial(proxy.Addr(), opaque)), z.NewClient(z.Dial(server.Addr())), proxy.KillAll}
}

// Nobody can see that a firewall has forgotten a connection.
func forgottenSite(z *fixture.Env) site {
	server := redistest.Start(z.T)
	proxy := faultproxy.New(z.T, server.Addr(), 1)
	patient := func(o *redis.Options) { o.ReadTimeout = 0 } // go-redis's default, longer than a single attempt lasts
	return site{z.NewClient(z.Dial(proxy.Addr(), patient)), z.NewClient(z.Dial(server.Addr())), func() {
		for _, number := range proxy.Conns() {
			proxy.BlackHoleOne(number)
		}
	}}
}

// A job that runs now and then makes one attempt, after its connections have been idle for long and died of it. It gets the
// lock each time, and so does everything else that it asks, whatever the kind of lock.
func TestHazardIdleConnectionsHaveDied(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, open func(z *fixture.Env) site) {
		z := &fixture.Env{T: t}
		sites := []site{open(z), open(z), open(z)}
		c := sites[0].client
		for kind, newLock := range map[string]func(c *holdfast.Client) holdfast.Lock{
			"plain": func(c *holdfast.Client) holdfast.Lock { return c.RLock("plain") },
			"fair":  func(c *holdfast.Client) holdfast.Lock { return c.FairLock("fair") },
			"polling": func(c *holdfast.Client) holdfast.Lock {
				return c.RLock("polling", holdfast.WithPolling(fixture.ConstantBackoff))
			},
			"multi": func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("a"), c.FairLock("b")) },
		} {
			onDeadConnections(z, kind, sites[:1], newLock(c), newLock(sites[0].direct))
		}
		if !simnet.Virtual() {
			return // a quorum member would have to finish a TLS handshake in 500 ms
		}
		red := func(client func(site) *holdfast.Client) holdfast.Lock {
			return c.RedLock(client(sites[0]).RLock("red"), client(sites[1]).RLock("red"), client(sites[2]).RLock("red"))
		}
		onDeadConnections(z, "quorum", sites, red(func(s site) *holdfast.Client { return s.client }), red(func(s site) *holdfast.Client { return s.direct }))
	}
	redistest.RunVirtual(t, "forgotten", func(t *testing.T) { test(t, forgottenSite) })
	redistest.RunVirtual(t, "closed", func(t *testing.T) { test(t, opaqueSite) })
	t.Run("closed under TLS", func(t *testing.T) { test(t, closedSite) })
}

// onDeadConnections asks a lock everything once, each time on connections that have just died.
func onDeadConnections(z *fixture.Env, kind string, sites []site, l, other holdfast.Lock) {
	z.Helper()
	var hold holdfast.Hold
	for _, step := range []struct {
		name string
		do   func(ctx context.Context) error
	}{
		{"warm-up", func(ctx context.Context) error { _, err := l.IsLocked(ctx); return err }},
		{"TryLock", func(ctx context.Context) (err error) { hold, err = l.TryLock(ctx, 0, time.Minute); return err }},
		{"IsLocked", func(ctx context.Context) error { _, err := l.IsLocked(ctx); return err }},
		{"RemainingTTL", func(ctx context.Context) error { _, err := l.RemainingTTL(ctx); return err }},
		{"re-entry", func(ctx context.Context) error {
			inner, err := l.TryLock(hold.Context(ctx), 0, time.Minute)
			if err != nil {
				return err
			}
			return inner.Unlock(ctx)
		}},
		{"Extend", func(ctx context.Context) error { return hold.Extend(ctx, 2*time.Minute) }},
		{"Unlock", func(ctx context.Context) error { return hold.Unlock(ctx) }},
		{"Do", func(ctx context.Context) error {
			return l.Do(ctx, func(context.Context) error { return nil }, holdfast.WithWait(0))
		}},
		{"waiting", func(ctx context.Context) error {
			// Several locks at once are asked for on whichever connection, if the server was heard a moment ago.
			h, err := l.TryLock(ctx, 5*time.Second, time.Minute)
			if err != nil {
				return err
			}
			return h.Unlock(ctx)
		}},
		{"ForceUnlock", func(ctx context.Context) error {
			h, err := other.TryLock(ctx, redistest.Limit(time.Second), time.Minute)
			if err != nil {
				return err
			}
			freed, err := l.ForceUnlock(ctx)
			if err == nil && !freed {
				z.Errorf("%s: ForceUnlock found nobody", kind)
			}
			_ = h.Unlock(ctx) // ErrLost
			return err
		}},
	} {
		for _, s := range sites {
			s.die()
		}
		if err := step.do(z.Ctx()); err != nil {
			z.Errorf("%s: %s on dead connections: %v", kind, step.name, err)
			return
		}
	}
}

// A firewall starts anew and forgets all connections, of which there are many because the Redis client had much else to do. A
// hold is renewed on one that works, long before each of the dead ones has been tried.
func TestHazardAHoldOutlivesAllConnections(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease, idle = 6 * time.Second, 25
		z := &fixture.Env{T: t, Server: redistest.Start(t)}
		z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
		rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout, o.PoolSize = lease, 2*idle })
		h := z.MustLock(z.NewClient(rdb, holdfast.WithWatchdogTimeout(lease)).RLock("orders"))
		var busy []*redis.Conn
		for range idle {
			conn := rdb.Conn()
			z.WantError("Ping", conn.Ping(z.Ctx()).Err(), nil)
			busy = append(busy, conn)
		}
		for _, conn := range busy {
			_ = conn.Close()
		}
		for _, number := range z.Proxy.Conns() {
			z.Proxy.BlackHoleOne(number)
		}
		select {
		case <-h.Done():
			t.Errorf("the server can be reached, and the hold is over: %v", h.Err())
		case <-time.After(lease + lease/4):
		}
		z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
	})
}

// The way to the server is cut for a while, also for connections that are dialled meanwhile. Renewals do not wait for what
// those may still say.
func TestHazardAHoldOutlivesABlackHole(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 6 * time.Second
		z := &fixture.Env{T: t, Server: redistest.Start(t)}
		z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
		rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = lease })
		h := z.MustLock(z.NewClient(rdb, holdfast.WithWatchdogTimeout(lease)).RLock("orders"))
		z.Proxy.BlackHole(true)
		time.Sleep(lease / 2) // renewals are under way from a third of it on
		z.Proxy.BlackHole(false)
		select {
		case <-h.Done():
			t.Errorf("the server can be reached again for half of the lease, and the hold is over: %v", h.Err())
		case <-time.After(lease + lease/4):
		}
		z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
	})
}
