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

// A breakableServer is a server whose connections can die without the client noticing.
type breakableServer struct {
	client           *holdfast.Client
	direct           *holdfast.Client // has ordinary connections
	breakConnections func()           // breaks all current connections of client
}

// newTLSServer returns a server that closes its connections. Over TLS, go-redis cannot
// detect that an idle connection was closed.
func newTLSServer(z *fixture.Env) breakableServer {
	a := newAuthority(z.T)
	server, addr := startTLS(z.T, a)
	encrypted := func(o *redis.Options) { o.TLSConfig = &tls.Config{RootCAs: a.pool} }
	return breakableServer{z.NewClient(z.Dial(addr, encrypted)), z.NewClient(z.Dial(server.Addr())), func() {
		if err := server.Do(z.Ctx(), "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes").Err(); err != nil {
			z.Fatal(err)
		}
	}}
}

// newOpaqueServer is like newTLSServer for virtual time. It hides the socket from
// go-redis, as TLS does.
func newOpaqueServer(z *fixture.Env) breakableServer {
	server := redistest.Start(z.T)
	proxy := faultproxy.New(z.T, server.Addr(), 1)
	opaque := func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := simnet.Dial(ctx, network, addr)
			return struct{ net.Conn }{conn}, err
		}
	}
	return breakableServer{z.NewClient(z.Dial(proxy.Addr(), opaque)), z.NewClient(z.Dial(server.Addr())), proxy.KillAll}
}

// newFirewalledServer returns a server behind a firewall that forgets its connections,
// and silently drops their packets.
func newFirewalledServer(z *fixture.Env) breakableServer {
	server := redistest.Start(z.T)
	proxy := faultproxy.New(z.T, server.Addr(), 1)
	defaultTimeout := func(o *redis.Options) { o.ReadTimeout = 0 } // longer than a single attempt may take
	return breakableServer{z.NewClient(z.Dial(proxy.Addr(), defaultTimeout)), z.NewClient(z.Dial(server.Addr())), func() {
		for _, number := range proxy.Conns() {
			proxy.BlackHoleOne(number)
		}
	}}
}

// A scheduled job makes a single attempt after its idle connections have died. That
// attempt and every other operation must succeed on a new connection, for each lock type.
func TestEveryOperationSucceedsAfterIdleConnectionsHaveDied(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "dropped by a firewall", func(t *testing.T) { testDeadConnections(t, newFirewalledServer) })
	redistest.RunVirtual(t, "closed", func(t *testing.T) { testDeadConnections(t, newOpaqueServer) })
}

// TLS needs real time, in which each operation has 3 s. The test is not parallel, because the
// package's tests in virtual time can keep its goroutines waiting for longer.
func TestEveryOperationSucceedsAfterIdleTLSConnectionsHaveDied(t *testing.T) {
	testDeadConnections(t, newTLSServer)
}

func testDeadConnections(t *testing.T, open func(z *fixture.Env) breakableServer) {
	z := &fixture.Env{T: t}
	servers := []breakableServer{open(z), open(z), open(z)}
	c := servers[0].client
	for kind, newLock := range map[string]func(c *holdfast.Client) holdfast.Lock{
		"plain": func(c *holdfast.Client) holdfast.Lock { return c.RLock("plain") },
		"fair":  func(c *holdfast.Client) holdfast.Lock { return c.FairLock("fair") },
		"polling": func(c *holdfast.Client) holdfast.Lock {
			return c.RLock("polling", holdfast.WithPolling(fixture.ConstantBackoff))
		},
		"multi": func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("a"), c.FairLock("b")) },
	} {
		runOnDeadConnections(z, kind, servers[:1], newLock(c), newLock(servers[0].direct))
	}
	if !simnet.Virtual() {
		return // a quorum member would have to finish a TLS handshake in 500 ms
	}
	quorum := func(client func(breakableServer) *holdfast.Client) holdfast.Lock {
		return c.RedLock(client(servers[0]).RLock("red"), client(servers[1]).RLock("red"), client(servers[2]).RLock("red"))
	}
	runOnDeadConnections(z, "quorum", servers, quorum(func(s breakableServer) *holdfast.Client { return s.client }), quorum(func(s breakableServer) *holdfast.Client { return s.direct }))
}

// runOnDeadConnections calls each operation of l once, and breaks all connections before
// each call. other is the same lock on working connections.
func runOnDeadConnections(z *fixture.Env, kind string, servers []breakableServer, l, other holdfast.Lock) {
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
			// After a recent reply, a batch of acquires may use any connection.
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
				z.Errorf("%s: ForceUnlock: got false, want true", kind)
			}
			_ = h.Unlock(ctx) // ErrLost
			return err
		}},
	} {
		for _, s := range servers {
			s.breakConnections()
		}
		if err := step.do(z.Ctx()); err != nil {
			z.Errorf("%s: %s on dead connections: %v", kind, step.name, err)
			return
		}
	}
}

// A firewall restarts and forgets all 25 idle connections of the pool. The renewal must
// reach a working connection without waiting for each dead one to time out.
func TestAHoldSurvivesTheLossOfAllPooledConnections(t *testing.T) {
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
			t.Errorf("the hold ended with %v, want it renewed on a new connection", h.Err())
		case <-time.After(lease + lease/4):
		}
		z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
	})
}

// The partition also swallows the connections that are dialed during it. Once it heals, a
// renewal must not wait for replies on those connections. The hold outlasts its lease,
// and Unlock succeeds.
func TestAHoldSurvivesAPartitionOfHalfItsLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 6 * time.Second
		z := &fixture.Env{T: t, Server: redistest.Start(t)}
		z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
		rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = lease })
		h := z.MustLock(z.NewClient(rdb, holdfast.WithWatchdogTimeout(lease)).RLock("orders"))
		z.Proxy.BlackHole(true)
		time.Sleep(lease / 2) // renewals start after a third of the lease
		z.Proxy.BlackHole(false)
		select {
		case <-h.Done():
			t.Errorf("the hold ended with %v, want it renewed after the partition", h.Err())
		case <-time.After(lease + lease/4):
		}
		z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
	})
}
