package connection

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// Redact hides the credentials and drops the query, even in a malformed URL. The errors
// of Dial do not contain the password either.
func TestURLsAreRedacted(t *testing.T) {
	for url, want := range map[string]string{
		"redis://localhost:6379/2":                "redis://localhost:6379/2",
		"redis://:secret@localhost:6379":          "redis://***@localhost:6379",
		"redis://secret@localhost":                "redis://***@localhost",
		"rediss://me:secret@a:1,b:2/?addr=c:3":    "rediss://***@a:1,b:2/",
		"redis://:sec@ret@localhost":              "redis://***@localhost",
		"redis://:12/secret@localhost":            "redis://***@localhost",
		"redis://:12?secret#@localhost":           "redis://***@localhost",
		"redis://localhost?password=secret":       "redis://localhost",
		"redis://me:secret":                       "redis://me:***",
		"redis://[::1]:6379":                      "redis://[::1]:6379",
		"me:secret@localhost":                     "***@localhost",
		"localhost:6379":                          "localhost:6379",
		"a:1, b:2 ,":                              "a:1, b:2 ,",
		"redis://me:secret,":                      "redis://me:***",
		"unix://me:secret@/run/redis.sock?db=1":   "unix://***@/run/redis.sock",
		"redis://:%zzsecret@localhost":            "redis://***@localhost",
		"redis://:secret@local host:6379":         "redis://***@local ***",
		"redis://:secret@localhost:6379/notanumb": "redis://***@localhost:6379/***",
		"": "",
	} {
		if got := Redact(url); got != want {
			t.Errorf("%q redacted: got %q, want %q", url, got, want)
		}
		rdb, err := Dial(url, false)
		if err == nil {
			_ = rdb.Close()
		} else if strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: the error %q has the password in it", url, err)
		}
	}
}

func TestMalformedURLsAreRefused(t *testing.T) {
	for _, url := range []string{
		"", "http://localhost", "redis://:12/34@localhost", "redis://:1?2@localhost", "redis://:1#2@localhost",
		"redis://localhost/x", "redis://localhost?nonsense=1", "redis://local host", "redis://:%zz@localhost",
	} {
		if rdb, err := Dial(url, false); err == nil {
			t.Errorf("%q: got a client, want an error", url)
			_ = rdb.Close()
		}
	}
}

// The two forms can be mixed. A comma in the password or in a parameter does not separate
// hosts.
func TestClusterURLsListHostsWithCommasOrAddrParameters(t *testing.T) {
	const want = "a:7000 b:7001 c:7002"
	for _, url := range []string{
		"redis://me:pw,@a:7000,b:7001,c:7002", "redis://me:pw,@a:7000?addr=b:7001&addr=c:7002", "redis://me:pw,@a:7000,b:7001?addr=c:7002",
	} {
		if !hasSeveralHosts(url) {
			t.Errorf("%q: got one host, want several", url)
		}
		rdb, err := Dial(url, true)
		if err != nil {
			t.Fatalf("%q: %v", url, err)
		}
		o := rdb.(*redis.ClusterClient).Options()
		_ = rdb.Close()
		got := strings.Fields(strings.Join(o.Addrs, " "))
		if len(got) != 3 || o.Addrs[0] != "a:7000" || o.Username != "me" || o.Password != "pw," {
			t.Errorf("%q: got %v, %q, %q, want %s, me and its password", url, o.Addrs, o.Username, o.Password, want)
		}
	}
	for _, url := range []string{"redis://a:7000", "redis://me:p,w@a:7000", "redis://a:7000?client_name=x,y"} {
		if hasSeveralHosts(url) {
			t.Errorf("%q: got several hosts, want one", url)
		}
	}
}

// Each form yields the right address, database and TLS setting. A path is a Unix socket,
// and several hosts without a scheme are a cluster.
func TestURLsMayOmitTheSchemeOrUseValkeySchemes(t *testing.T) {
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
		rdb, err := Dial(url, false)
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

// The error names the part that is wrong, and never contains the password.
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
		rdb, err := Dial(url, false)
		if err == nil {
			_ = rdb.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want an error with %q and no password", url, err, want)
		}
	}
}
