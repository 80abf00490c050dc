package configuration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const severalServers = "reach different servers"

// balancer is a dial hook that calls route with the number of each new connection, from 0,
// and connects to the address that it returns.
type balancer struct {
	redistest.Hook
	route func(n int) (addr string, err error)
	dials atomic.Int64
}

func (b *balancer) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		addr, err := b.route(int(b.dials.Add(1) - 1))
		if err != nil {
			return nil, err
		}
		return next(ctx, network, addr)
	}
}

// dialInTurn returns a client whose connections go to the servers in turn.
func dialInTurn(z *fixture.Env, servers []*redistest.Server, mutate ...func(*redis.Options)) *redis.Client {
	rdb := z.Dial(servers[0].Addr(), mutate...)
	rdb.AddHook(&balancer{route: func(n int) (string, error) { return servers[n%len(servers)].Addr(), nil }})
	return rdb
}

type wrappedClient struct{ redis.UniversalClient }

// Each kind of client gets a warning if its address leads to two masters, and none if it
// leads to one. Check leaves no subscription, and adds no connection to the pool.
func TestCheckWarnsOfTwoMastersBehindOneAddress(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		options func(*redis.Options)
		acl     []any
		wrapped bool
	}{
		"the defaults":   {options: func(*redis.Options) {}},
		"one connection": {options: func(o *redis.Options) { o.PoolSize, o.MaxActiveConns = 1, 1 }},
		"RESP2":          {options: func(o *redis.Options) { o.Protocol = 2 }},
		"a wrapper":      {options: func(*redis.Options) {}, wrapped: true},
		// The minimal ACL without its optional commands. The test itself needs PUBSUB.
		"few permissions": {options: func(*redis.Options) {}, acl: []any{
			"resetkeys", "resetchannels", "-@all", "~holdfast-check-*", "&redisson_lock__channel:{holdfast-check-*",
			"+evalsha", "+eval", "+exists", "+hget", "+hset", "+hdel", "+hexists", "+hlen", "+pexpire", "+pttl", "+del",
			"+publish", "+subscribe", "+pubsub",
		}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &fixture.Env{T: t}
			servers := []*redistest.Server{redistest.Start(t), redistest.Start(t)}
			for _, s := range servers {
				z.WantError("ACL SETUSER", s.Do(z.Ctx(), append([]any{"ACL", "SETUSER", "default"}, row.acl...)...).Err(), nil)
			}
			for masters := 1; masters <= 2; masters++ {
				var rdb redis.UniversalClient = dialInTurn(z, servers[:masters], row.options)
				if row.wrapped {
					rdb = wrappedClient{rdb}
				}
				_, log, err := runCheck(z, rdb)
				if got := strings.Contains(log, severalServers); err != nil || got != (masters > 1) {
					t.Errorf("%d masters: got %v and the log %q, want a warning only for two", masters, err, log)
				}
				if n := rdb.PoolStats().TotalConns; n > 2 {
					t.Errorf("%d masters: got %d connections in the pool, want at most 2", masters, n)
				}
			}
			redistest.Eventually(t, time.Minute, "the subscriptions end", func() bool {
				return fmt.Sprint(servers[0].Do(z.Ctx(), "PUBSUB", "CHANNELS", "*holdfast-check*").Val()) == "[]"
			})
		})
	}
}

// Check fails if its first connection reaches a replica, and otherwise warns.
func TestCheckFindsReplicasBehindTheMastersAddress(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	_, log, err := runCheck(z.Env, dialInTurn(z.Env, []*redistest.Server{z.Server, z.Replica}))
	if !strings.Contains(log, severalServers) || !strings.Contains(log, "kind=server") {
		t.Errorf("the master first: got %v and the log %q, want a warning", err, log)
	}
	_, _, err = runCheck(z.Env, dialInTurn(z.Env, []*redistest.Server{z.Replica, z.Server}))
	if err == nil || !strings.Contains(err.Error(), "replica") {
		t.Errorf("the replica first: got %v, want an error that names the role", err)
	}
}

func TestCheckAcceptsTheAddressOfAHealthyDeployment(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(z *fixture.Env) redis.UniversalClient{
		"miniredis": func(z *fixture.Env) redis.UniversalClient { return redistest.StartMiniredis(z).Client(z) },
		"Sentinel":  func(z *fixture.Env) redis.UniversalClient { return redistest.StartSentinel(z, 1).Client(z) },
		"a cluster": func(z *fixture.Env) redis.UniversalClient { return redistest.StartCluster(z, 2, 0).Client(z) },
		"a wrapped cluster": func(z *fixture.Env) redis.UniversalClient {
			return wrappedClient{redistest.StartCluster(z, 2, 0).Client(z)}
		},
		"a sharding proxy": func(z *fixture.Env) redis.UniversalClient {
			return z.Dial(redistest.ShardProxy{Servers: []*redistest.Server{redistest.Start(z), redistest.Start(z)}}.Start(z))
		},
		"a hook that prefixes published channels": func(z *fixture.Env) redis.UniversalClient {
			rdb := redistest.Start(z).Client(z)
			rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
				for _, cmd := range cmds {
					if cmd.Name() == "publish" {
						cmd.Args()[1] = fmt.Sprint("app:", cmd.Args()[1])
					}
				}
				return send()
			}))
			return rdb
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := &fixture.Env{T: t}
			if _, log, err := runCheck(z, connect(z)); err != nil || strings.Contains(log, severalServers) {
				t.Errorf("got %v and the log %q, want no warning of several servers", err, log)
			}
		})
	}
}

// A subscriber that could not connect, or that was disconnected, is missing on the server
// too. It is no evidence of a second server.
func TestCheckDoesNotMistakeAFailedConnectionForASecondServer(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(z *fixture.Env) redis.Hook{
		"refused": func(z *fixture.Env) redis.Hook {
			return &balancer{route: func(n int) (string, error) {
				if n > 4 {
					return "", errors.New("too many connections")
				}
				return z.Server.Addr(), nil
			}}
		},
		"unresponsive": func(z *fixture.Env) redis.Hook {
			z.Proxy.BlackHole(true)
			return &balancer{route: func(n int) (string, error) {
				if n > 4 {
					return z.Proxy.Addr(), nil
				}
				return z.Server.Addr(), nil
			}}
		},
		"killed": func(z *fixture.Env) redis.Hook {
			return redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
				if cmds[0].Name() == "publish" {
					list := strings.Split(strings.TrimSpace(z.Server.Do(z.Ctx(), "CLIENT", "LIST", "TYPE", "pubsub").Val().(string)), "\n")
					var id int
					_, _ = fmt.Sscanf(list[len(list)-1], "id=%d", &id)
					z.WantError("CLIENT KILL", z.Server.Do(z.Ctx(), "CLIENT", "KILL", "ID", strconv.Itoa(id)).Err(), nil)
				}
				return send()
			})
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			rdb := z.Dial(z.Server.Addr())
			rdb.AddHook(fault(z))
			start := time.Now()
			if _, log, err := runCheck(z, rdb); err != nil || strings.Contains(log, severalServers) {
				t.Errorf("got %v and the log %q, want no warning of several servers", err, log)
			}
			z.WantWithin(4*time.Second, "Check", start)
		})
	}
}
