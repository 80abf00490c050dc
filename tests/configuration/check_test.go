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

// checked is what Check finds, and what it only tells the log.
func checked(z *fixture.Env, rdb redis.UniversalClient) (findings holdfast.Findings, advice string, err error) {
	z.Helper()
	var log bytes.Buffer
	err = z.NewClient(rdb, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))).Check(z.Ctx())
	if err != nil && !errors.As(err, &findings) {
		z.Errorf("Check: got %v, want one that has Findings", err)
	}
	return findings, log.String(), err
}

// A program can tell what Check found, and on which server.
func TestCheckFindings(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		spoil func(z *fixture.Env)
		kinds []holdfast.FindingKind
	}{
		{"all is well", func(*fixture.Env) {}, nil},
		{"nobody listens", func(z *fixture.Env) { z.Server.Kill() }, []holdfast.FindingKind{holdfast.FindingUnavailable}},
		{"a replica", func(z *fixture.Env) { z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(z).Port)) },
			[]holdfast.FindingKind{holdfast.FindingServer}},
		{"a password", func(z *fixture.Env) { z.Exec("CONFIG", "SET", "requirepass", "secret") }, []holdfast.FindingKind{holdfast.FindingRights}},
		{"no memory", func(z *fixture.Env) { z.Exec("CONFIG", "SET", "maxmemory", "100kb") }, []holdfast.FindingKind{holdfast.FindingRefused}},
		{"eviction, and no right to publish", func(z *fixture.Env) {
			z.Exec("CONFIG", "SET", "maxmemory", "100mb")
			z.Exec("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
			z.Exec("ACL", "SETUSER", "default", "-publish")
		}, []holdfast.FindingKind{holdfast.FindingEviction, holdfast.FindingRights}},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			row.spoil(z)
			findings, _, err := checked(z, z.Dial(z.Server.Addr()))
			var kinds []holdfast.FindingKind
			for _, finding := range findings {
				kinds = append(kinds, finding.Kind)
				if finding.Server != z.Server.Addr() || !strings.Contains(finding.Err.Error(), finding.Server) || !errors.Is(err, finding.Err) {
					t.Errorf("got %+v, want one of %s that names it and is part of Check's error", finding, z.Server.Addr())
				}
			}
			if kinds = slices.Compact(kinds); !slices.Equal(kinds, row.kinds) {
				t.Errorf("got %v, want %v: %v", kinds, row.kinds, err)
			}
		})
	}
}

// Where no lock is possible at all Check says why, once, and leaves nothing that Close waits for.
func TestCheckEndsWhereNoLockIsPossible(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		spoil    func(z *fixture.Env)
		password string
		kind     holdfast.FindingKind
		says     string
	}{
		"a replica":        {func(z *fixture.Env) { z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(z).Port)) }, "", holdfast.FindingServer, "replica"},
		"no password":      {func(z *fixture.Env) { z.Exec("CONFIG", "SET", "requirepass", "secret") }, "", holdfast.FindingRights, "NOAUTH"},
		"a wrong password": {func(z *fixture.Env) { z.Exec("CONFIG", "SET", "requirepass", "secret") }, "wrong", holdfast.FindingRights, "WRONGPASS"},
		"nobody listens":   {func(z *fixture.Env) { z.Server.Kill() }, "", holdfast.FindingUnavailable, "refused"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			row.spoil(z)
			c := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Password = row.password }))
			c.FairLock("orders")
			c.ReadWriteLock("prices")
			c.Semaphore("gpus")
			start := time.Now()
			err := c.Check(z.Ctx())
			var findings holdfast.Findings
			if !errors.As(err, &findings) || len(findings) != 1 || findings[0].Kind != row.kind || !strings.Contains(err.Error(), row.says) {
				t.Errorf("got %v, want one finding of the kind %s that says %q", err, row.kind, row.says)
			}
			z.WantError("Close", c.Close(), nil)
			z.WantWithin(2*time.Second, "Check and Close", start)
		})
	}
}

// On a cluster each master is asked, and a finding names its own.
func TestCheckFindingsOnACluster(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, 0)
	z := &fixture.Env{T: t}
	evicts := cluster.Nodes[1]
	for _, setting := range [][2]string{{"maxmemory", "100mb"}, {"maxmemory-policy", "volatile-ttl"}} {
		if err := evicts.Do(z.Ctx(), "CONFIG", "SET", setting[0], setting[1]).Err(); err != nil {
			t.Fatal(err)
		}
	}
	findings, _, err := checked(z, cluster.Client(t))
	if len(findings) != 1 || findings[0].Kind != holdfast.FindingEviction || findings[0].Server != evicts.Addr() {
		t.Errorf("got %v, want eviction on %s alone", err, evicts.Addr())
	}
}

// Redis evicts nothing as long as its memory has no limit.
func TestCheckOfEvictionWithoutALimit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.Start(t, "--maxmemory", "0", "--maxmemory-policy", "allkeys-lru")}
		_, advice, err := checked(z, z.Dial(z.Server.Addr()))
		z.WantError("Check", err, nil)
		if advice != "" {
			t.Errorf("got the advice %s, want none", advice)
		}
	})
}

// Managed services and proxies have no INFO, or leave out what they do not want to tell. That is
// no reason to fail: Check goes on, and the log says what nobody looked at.
func TestCheckWithoutInfo(t *testing.T) {
	t.Parallel()
	renamed := []string{"--rename-command", "INFO", ""}
	unsaid := "cannot verify that maxmemory-policy is noeviction"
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
		"another refusal": func(z *fixture.Env) redis.UniversalClient {
			rdb := redistest.Start(z).Client(z)
			rdb.AddHook(&toldInfo{err: refusal("ERR unsupported command [INFO]")})
			return rdb
		},
		"nothing of memory": func(z *fixture.Env) redis.UniversalClient {
			rdb := redistest.Start(z).Client(z)
			rdb.AddHook(&toldInfo{text: "# Server\r\nredis_version:7.4.3\r\n# Memory\r\nused_memory:2104568\r\n"})
			return rdb
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := &fixture.Env{T: t}
			_, advice, err := checked(z, rdb(z))
			z.WantError("Check", err, nil)
			if !strings.Contains(advice, unsaid) || !strings.Contains(advice, "kind=eviction") || !strings.Contains(advice, "server=127.0.0.1:") {
				t.Errorf("got the advice %q, want it to say %q, of what kind it is and of which server", advice, unsaid)
			}
		})
	}
}

// Check refuses what is older than 6.2, and takes a version that is not to be read for a new one.
func TestCheckOfOldVersions(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.StartMiniredis(t)
		z := &fixture.Env{T: t}
		info := &toldInfo{}
		rdb := server.Client(t)
		rdb.AddHook(info)
		c := z.NewClient(rdb)
		for told, old := range map[string]bool{
			"2.8.24": true, "5.0.14": true, "6.0.16": true, "6.1.240": true,
			"6.2.0": false, "6.2.14": false, "6.10.0": false, "7.0.15": false, "8.2.1": false, "10.0.1": false, "255.255.255": false,
			"": false, "6": false, "6.x.1": false, "unstable": false,
		} {
			info.text = "# Server\r\nredis_version:" + told + "\r\nrole:master\r\n"
			err := c.Check(z.Ctx())
			if !old {
				z.WantError("Check of version "+told, err, nil)
			} else if err == nil || !strings.Contains(err.Error(), "version "+told+" is too old") {
				z.Errorf("Check of version %s: got %v, want it to name the version", told, err)
			}
		}
		if len(server.Keys()) > 0 {
			z.Errorf("Check left %v", server.Keys())
		}
	})
}

// toldInfo is a hook that has the server answer INFO otherwise.
type toldInfo struct {
	text string
	err  error
}

func (i *toldInfo) DialHook(next redis.DialHook) redis.DialHook { return next }
func (i *toldInfo) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
func (i *toldInfo) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		info, ok := cmd.(*redis.StringCmd)
		if !ok || cmd.Name() != "info" {
			return next(ctx, cmd)
		}
		info.SetVal(i.text)
		info.SetErr(i.err)
		return i.err
	}
}

// A refusal is an error that Redis replied.
type refusal string

func (r refusal) Error() string { return string(r) }
func (refusal) RedisError()     {}

// A Redis client that is the wrong one for its server is named, with the right one.
func TestCheckOfTheWrongClient(t *testing.T) {
	t.Parallel()
	z := &fixture.Env{T: t}
	for name, row := range map[string]struct {
		rdb  *redis.Client
		says string // nothing is wrong if it is empty
	}{
		"one node of several": {redistest.StartCluster(t, 3, 0).Nodes[0].Client(t), "redis.NewClusterClient"},
		"the only node":       {redistest.StartCluster(t, 1, 0).Nodes[0].Client(t), ""},
		"a Sentinel":          {z.Dial(redistest.StartSentinel(t, 1).Addrs()[0]), "redis.NewFailoverClient"},
	} {
		findings, _, err := checked(z, row.rdb)
		switch {
		case row.says == "" && err != nil:
			t.Errorf("%s: got %v, want nothing", name, err)
		case row.says != "" && (len(findings) != 1 || findings[0].Kind != holdfast.FindingServer || !strings.Contains(err.Error(), row.says)):
			t.Errorf("%s: got %v, want one finding of the server that names %s", name, err, row.says)
		}
	}
}

// Locks can do without the right to ask for sharded channels, but a Redisson may not.
func TestCheckNamesTheRightToAskForShardedChannels(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	cluster := redistest.StartCluster(t, 1, 0)
	z := &fixture.Env{T: t}
	if err := cluster.Nodes[0].Do(z.Ctx(), "ACL", "SETUSER", "default", "-pubsub|shardnumsub").Err(); err != nil {
		t.Fatal(err)
	}
	_, log, err := checked(z, cluster.Client(t))
	if err != nil || !strings.Contains(log, "pubsub|shardnumsub") {
		t.Errorf("got %v and the log %q, want a warning that names the right", err, log)
	}
}
