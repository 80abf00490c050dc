package configuration

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// runCheck calls Check on a new client. It returns the findings, the warnings that were
// only logged, and the error.
func runCheck(z *fixture.Env, rdb redis.UniversalClient) (findings holdfast.Findings, logged string, err error) {
	z.Helper()
	var log bytes.Buffer
	err = z.NewClient(rdb, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))).Check(z.Ctx())
	if err != nil && !errors.As(err, &findings) {
		z.Errorf("Check: got %v, want an error that wraps Findings", err)
	}
	return findings, log.String(), err
}

// Each finding has a kind and names its server, and Check's error wraps its error. A
// healthy server has no findings.
func TestCheckReportsTheKindAndServerOfEachFinding(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		setUp func(z *fixture.Env)
		kinds []holdfast.FindingKind
	}{
		{"a healthy server", func(*fixture.Env) {}, nil},
		{"a dead server", func(z *fixture.Env) { z.Server.Kill() }, []holdfast.FindingKind{holdfast.FindingUnavailable}},
		{"a replica", func(z *fixture.Env) { z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(z).Port)) },
			[]holdfast.FindingKind{holdfast.FindingServer}},
		{"a missing password", func(z *fixture.Env) { z.Exec("CONFIG", "SET", "requirepass", "secret") }, []holdfast.FindingKind{holdfast.FindingRights}},
		{"out of memory", func(z *fixture.Env) { z.Exec("CONFIG", "SET", "maxmemory", "100kb") }, []holdfast.FindingKind{holdfast.FindingRefused}},
		{"an eviction policy, and no permission to publish", func(z *fixture.Env) {
			z.Exec("CONFIG", "SET", "maxmemory", "100mb")
			z.Exec("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
			z.Exec("ACL", "SETUSER", "default", "-publish")
		}, []holdfast.FindingKind{holdfast.FindingRights}},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			row.setUp(z)
			findings, _, err := runCheck(z, z.Dial(z.Server.Addr()))
			var kinds []holdfast.FindingKind
			for _, finding := range findings {
				kinds = append(kinds, finding.Kind)
				if finding.Server != z.Server.Addr() || !strings.Contains(finding.Err.Error(), finding.Server) || !errors.Is(err, finding.Err) {
					t.Errorf("got %+v, want a finding that names the server %s and that Check's error wraps", finding, z.Server.Addr())
				}
			}
			if kinds = slices.Compact(kinds); !slices.Equal(kinds, row.kinds) {
				t.Errorf("got %v, want %v: %v", kinds, row.kinds, err)
			}
		})
	}
}

// If no lock can work, Check returns one finding instead of one per lock type, and leaves
// no background work that delays Close.
func TestCheckReportsAnUnusableServerOnce(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		setUp    func(z *fixture.Env)
		password string
		kind     holdfast.FindingKind
		text     string
	}{
		"a replica":        {func(z *fixture.Env) { z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(z).Port)) }, "", holdfast.FindingServer, "replica"},
		"no password":      {func(z *fixture.Env) { z.Exec("CONFIG", "SET", "requirepass", "secret") }, "", holdfast.FindingRights, "NOAUTH"},
		"a wrong password": {func(z *fixture.Env) { z.Exec("CONFIG", "SET", "requirepass", "secret") }, "wrong", holdfast.FindingRights, "WRONGPASS"},
		"a dead server":    {func(z *fixture.Env) { z.Server.Kill() }, "", holdfast.FindingUnavailable, "refused"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			row.setUp(z)
			c := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Password = row.password }))
			c.FairLock("orders")
			c.ReadWriteLock("prices")
			c.Semaphore("gpus")
			start := time.Now()
			err := c.Check(z.Ctx())
			var findings holdfast.Findings
			if !errors.As(err, &findings) || len(findings) != 1 || findings[0].Kind != row.kind || !strings.Contains(err.Error(), row.text) {
				t.Errorf("got %v, want one finding of the kind %s that contains %q", err, row.kind, row.text)
			}
			z.WantError("Close", c.Close(), nil)
			z.WantWithin(2*time.Second, "Check and Close", start)
		})
	}
}

func TestCheckNamesTheClusterNodeThatCanEvictKeys(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, 0)
	z := &fixture.Env{T: t}
	evicting := cluster.Nodes[1]
	for _, setting := range [][2]string{{"maxmemory", "100mb"}, {"maxmemory-policy", "volatile-ttl"}} {
		if err := evicting.Do(z.Ctx(), "CONFIG", "SET", setting[0], setting[1]).Err(); err != nil {
			t.Fatal(err)
		}
	}
	_, logged, err := runCheck(z, cluster.Client(t))
	z.WantError("Check", err, nil)
	if strings.Count(logged, "\n") != 1 || !strings.Contains(logged, "kind=eviction server="+evicting.Addr()) {
		t.Errorf("got the log %q, want a warning about eviction only on %s", logged, evicting.Addr())
	}
}

// Redis evicts nothing while maxmemory is 0, so Check succeeds and logs no warning.
func TestCheckAcceptsAnEvictionPolicyWithoutAMemoryLimit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.Start(t, "--maxmemory", "0", "--maxmemory-policy", "allkeys-lru")}
		_, logged, err := runCheck(z, z.Dial(z.Server.Addr()))
		z.WantError("Check", err, nil)
		if logged != "" {
			t.Errorf("got the log %s, want none", logged)
		}
	})
}

// Managed services and proxies may reject INFO or omit fields. Check succeeds, and logs
// that it could not verify the eviction policy.
func TestCheckOnlyWarnsIfInfoIsUnavailable(t *testing.T) {
	t.Parallel()
	renamed := []string{"--rename-command", "INFO", ""}
	warning := "cannot verify that maxmemory-policy is noeviction"
	for name, rdb := range map[string]func(z *fixture.Env) redis.UniversalClient{
		"unknown command": func(z *fixture.Env) redis.UniversalClient { return redistest.Start(z, renamed...).Client(z) },
		"cluster": func(z *fixture.Env) redis.UniversalClient {
			cluster := redistest.StartCluster(z, 2, 0)
			for _, node := range cluster.Nodes {
				z.WantError("ACL SETUSER", node.Do(z.Ctx(), "ACL", "SETUSER", "default", "-info").Err(), nil)
			}
			return cluster.Client(z)
		},
		"NOPERM": func(z *fixture.Env) redis.UniversalClient {
			server := redistest.Start(z)
			z.WantError("ACL SETUSER", server.Do(z.Ctx(), "ACL", "SETUSER", "default", "-info").Err(), nil)
			return server.Client(z)
		},
		"another error reply": func(z *fixture.Env) redis.UniversalClient {
			rdb := redistest.Start(z).Client(z)
			rdb.AddHook((&fakeInfo{err: fixture.ErrorReply("ERR unsupported command [INFO]")}).hook())
			return rdb
		},
		"no eviction policy in the reply": func(z *fixture.Env) redis.UniversalClient {
			rdb := redistest.Start(z).Client(z)
			rdb.AddHook((&fakeInfo{text: "# Server\r\nredis_version:7.4.3\r\n# Memory\r\nused_memory:2104568\r\n"}).hook())
			return rdb
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := &fixture.Env{T: t}
			_, logged, err := runCheck(z, rdb(z))
			z.WantError("Check", err, nil)
			if !strings.Contains(logged, warning) || !strings.Contains(logged, "kind=eviction") || !strings.Contains(logged, "server=127.0.0.1:") {
				t.Errorf("got the log %q, want %q with the kind and the server", logged, warning)
			}
		})
	}
}

// The error names the old version. Versions from 6.2 on are accepted, and so are those
// that cannot be parsed. Check leaves no keys behind.
func TestCheckRejectsVersionsBefore6_2(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.StartMiniredis(t)
		z := &fixture.Env{T: t}
		info := &fakeInfo{}
		rdb := server.Client(t)
		rdb.AddHook(info.hook())
		c := z.NewClient(rdb)
		for version, old := range map[string]bool{
			"2.8.24": true, "5.0.14": true, "6.0.16": true, "6.1.240": true,
			"6.2.0": false, "6.2.14": false, "6.10.0": false, "7.0.15": false, "8.2.1": false, "10.0.1": false, "255.255.255": false,
			"": false, "6": false, "6.x.1": false, "unstable": false,
		} {
			info.text = "# Server\r\nredis_version:" + version + "\r\nrole:master\r\n"
			err := c.Check(z.Ctx())
			if !old {
				z.WantError("Check of version "+version, err, nil)
			} else if err == nil || !strings.Contains(err.Error(), "version "+version+" is too old") {
				z.Errorf("Check of version %s: got %v, want it to name the version", version, err)
			}
		}
		if len(server.Keys()) > 0 {
			z.Errorf("keys after Check: got %v, want none", server.Keys())
		}
	})
}

// fakeInfo is a hook that replaces the reply to INFO.
type fakeInfo struct {
	text string
	err  error
}

func (i *fakeInfo) hook() redis.Hook {
	return redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		info, ok := cmd.(*redis.StringCmd)
		if !ok || cmd.Name() != "info" {
			return next(ctx, cmd)
		}
		info.SetVal(i.text)
		info.SetErr(i.err)
		return i.err
	}}
}

// A plain client is connected to a cluster node or a Sentinel. Check returns one
// FindingServer that names the constructor to use, unless the node is the whole cluster.
func TestCheckNamesTheRightClientTypeForAClusterOrSentinel(t *testing.T) {
	t.Parallel()
	z := &fixture.Env{T: t}
	for name, row := range map[string]struct {
		rdb  *redis.Client
		text string // empty if Check must succeed
	}{
		"one node of several": {redistest.StartCluster(t, 3, 0).Nodes[0].Client(t), "redis.NewClusterClient"},
		"the only node":       {redistest.StartCluster(t, 1, 0).Nodes[0].Client(t), ""},
		"a Sentinel":          {z.Dial(redistest.StartSentinel(t, 1).Addrs()[0]), "redis.NewFailoverClient"},
	} {
		findings, _, err := runCheck(z, row.rdb)
		switch {
		case row.text == "" && err != nil:
			t.Errorf("%s: got %v, want nil", name, err)
		case row.text != "" && (len(findings) != 1 || findings[0].Kind != holdfast.FindingServer || !strings.Contains(err.Error(), row.text)):
			t.Errorf("%s: got %v, want one FindingServer that names %s", name, err, row.text)
		}
	}
}

// Locks work without PUBSUB SHARDNUMSUB, but interoperation with Redisson may need it.
// Check therefore succeeds, and logs a warning that names the permission.
func TestCheckWarnsOfAMissingShardNumSubPermission(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	cluster := redistest.StartCluster(t, 1, 0)
	z := &fixture.Env{T: t}
	if err := cluster.Nodes[0].Do(z.Ctx(), "ACL", "SETUSER", "default", "-pubsub|shardnumsub").Err(); err != nil {
		t.Fatal(err)
	}
	_, log, err := runCheck(z, cluster.Client(t))
	if err != nil || !strings.Contains(log, "pubsub|shardnumsub") {
		t.Errorf("got %v and the log %q, want a warning that names the permission", err, log)
	}
}
