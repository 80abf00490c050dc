package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	miniserver "github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestURLsAsPeopleTypeThem(t *testing.T) {
	for url, want := range map[string]string{
		"127.0.0.1:7000":        "127.0.0.1:7000 db=0 tls=false",
		"redis:7000":            "redis:7000 db=0 tls=false",
		" me:pw@cache/3\n":      "cache:6379 db=3 tls=false",
		"[::1]:7000":            "[::1]:7000 db=0 tls=false",
		"valkey://a/2":          "a:6379 db=2 tls=false",
		"VALKEYS://a":           "a:6379 db=0 tls=true",
		"/tmp/redis.sock?db=1":  "/tmp/redis.sock db=1 tls=false",
		"redis://a/3/?db=3#eu1": "a:6379 db=3 tls=false",
	} {
		rdb, err := dial(url, false)
		if err != nil {
			t.Errorf("%q: %v", url, err)
			continue
		}
		o := rdb.(*redis.Client).Options()
		_ = rdb.Close()
		if got := fmt.Sprintf("%s db=%d tls=%v", o.Addr, o.DB, o.TLSConfig != nil); got != want {
			t.Errorf("%q: got %s, want %s", url, got, want)
		}
	}
	if !isCluster("a:7000,b:7000") {
		t.Error("two hosts without a scheme: got a single server, want a cluster")
	}
}

func TestURLsThatWouldBeMisreadAreRefused(t *testing.T) {
	for url, want := range map[string]string{
		"redis://127.0.0.1:1,127.0.0.1:2/3":    "database 0",
		"redis://127.0.0.1:1,127.0.0.1:2?db=3": "database 0",
		"redis://127.0.0.1:1,127.0.0.1:2/x":    "database",
		"redis://a/-1":                         "database",
		"redis://a?db=":                        "database",
		"redis://a/1?db=2":                     "two databases",
		"redis://a?db=1&db=2":                  "two databases",
		"redis://a?db=3;protocol=2":            "parameters",
		"redis://a#/3":                         `"#"`,
		"redis://a?client_name=x#1&db=3":       `"#"`,
		"redis://a:/3":                         "port",
		"6380":                                 "localhost:",
		"/3":                                   "localhost:",
		"unix://tmp/redis.sock":                "unix:///",
		"redis://a?master_name=":               "master_name",
		"a?master_name=m&master_name=n":        "master_name",
		"a?master_name=m&route_randomly=true":  "replicas",
		"a:6380,password=secret,ssl=True":      "host",
	} {
		rdb, err := dial(url, false)
		if err == nil {
			_ = rdb.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want an error with %q and no password", url, err, want)
		}
	}
}

func quorumFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "servers")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// The mock is a cluster node that accepts SELECT, like Valkey with cluster-databases.
func TestADatabaseOfADetectedClusterIsRefused(t *testing.T) {
	t.Parallel()
	m := miniredis.RunT(t)
	m.Server().SetPreHook(func(peer *miniserver.Peer, command string, _ ...string) bool {
		if command == "INFO" {
			peer.WriteBulk("cluster_enabled:1\r\n")
		}
		return command == "INFO"
	})
	url := "redis://" + m.Addr()
	for _, args := range [][]string{
		{"show", "a"}, {"wait", "a", "--cluster"}, {"run", "a", "--", "true"},
		{"run", "a", "--quorum", quorumFile(t, url+"/3"), "--", "true"},
	} {
		status, _, stderr := asked(t, url+"/3", args...)
		want(t, fmt.Sprint(args), status, exitUsage, stderr, "database 0")
	}
	status, _, stderr := asked(t, url+"/0?db=0", "wait", "a")
	want(t, "database 0", status, exitOK, stderr)
}

func TestAnEmptyRedisURLIsNotTheDefault(t *testing.T) {
	t.Setenv("REDIS_URL", "")
	if got, err := (&operator{}).serverURL(); err == nil {
		t.Errorf("got %q, want an error", got)
	}
	if got, err := (&operator{url: "a"}).serverURL(); got != "a" {
		t.Errorf("with --redis: got %q, %v, want a", got, err)
	}
}

func TestAnAssumedOrIgnoredServerIsReported(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	status, _, stderr := asked(t, fmt.Sprint("redis://:", s.Port), "ls")
	want(t, "no host", status, exitOK, stderr, "using localhost")
	file := quorumFile(t, fmt.Sprintf("\ufeff%s  # eu-1\r\n%s\r\n%s", s.Addr(), redistest.Start(t).Addr(), redistest.Start(t).Addr()))
	status, _, stderr = asked(t, s.Addr()+"/3", "run", "a", "--quorum", file, "--", "true")
	want(t, "--quorum", status, exitOK, stderr, "--redis is ignored")
}

func TestSentinelCredentials(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, sentinel, master string // user:password that each requires
		userinfo, query        string
		status                 int
	}{
		{"shared password", "default:s3cret", "default:s3cret", ":s3cret", "", exitOK},
		{"shared user", "me:s3cret", "me:s3cret", "me:s3cret", "", exitOK},
		{"sentinel only", "me:s3cret", "", "me:s3cret", "", exitOK},
		{"master only", "", "me:s3cret", "me:s3cret", "", exitOK},
		{"separate", "me:s3cret", "default:other", "me:s3cret", "&password=other", exitOK},
		{"wrong", "me:s3cret", "default:other", "me:s3cret", "", exitUnavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			master, sentinel := redistest.Start(t), miniredis.RunT(t)
			if user, password, ok := strings.Cut(c.master, ":"); ok {
				master.Do(t.Context(), "ACL", "SETUSER", user, "on", ">"+password, "~*", "&*", "+@all")
				if user != "default" {
					master.Do(t.Context(), "ACL", "SETUSER", "default", "off")
				}
			}
			sentinel.Server().SetPreHook(mockSentinel(master, c.sentinel))
			url := "redis://" + c.userinfo + "@" + sentinel.Addr() + "?master_name=m" + c.query
			status, _, stderr := asked(t, url, "run", "a", "--", "true")
			want(t, "run", status, c.status, stderr)
			if strings.Contains(stderr, "s3cret") || status != exitOK && !strings.Contains(stderr, "&password=") {
				t.Errorf("got %q, want advice and no password", stderr)
			}
		})
	}
}

// mockSentinel announces a master to clients that log in with "user:password", or without
// credentials if that is empty.
func mockSentinel(master *redistest.Server, credentials string) miniserver.Hook {
	return func(peer *miniserver.Peer, command string, args ...string) bool {
		switch {
		case command == "AUTH" && strings.Join(args, ":") == strings.TrimPrefix(credentials, "default:"):
			peer.Ctx = true
			peer.WriteOK()
		case command == "AUTH":
			peer.WriteError("WRONGPASS invalid username-password pair")
		case credentials != "" && peer.Ctx == nil:
			peer.WriteError("NOAUTH Authentication required.")
		case command == "SENTINEL" && args[0] == "get-master-addr-by-name":
			peer.WriteStrings(strings.Split(master.Addr(), ":"))
		default:
			peer.WriteError("ERR unknown command")
		}
		return true
	}
}
