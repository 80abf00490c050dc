package connection

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// A comma in a user name, a password or a socket's path is data.
func TestStrayCommasAndSpacesBetweenHostsAreIgnored(t *testing.T) {
	for url, want := range map[string]string{
		"a:1,":              "a:1/0 :",
		" , a:1 ,, ":        "a:1/0 :",
		", redis://a:1/3 ,": "a:1/3 :",
		"a:1,/3":            "a:1/3 :",
		"a:1?db=3,":         "a:1/3 :",
		"[::1]:1,":          "[::1]:1/0 :",
		"a:1,b:2,":          "cluster [a:1 b:2]",
		",a:1 ,,\tb:2":      "cluster [a:1 b:2]",
		"a:1?addr=b:2,":     "cluster [a:1 b:2]",
		",me,:,p,,w,@a:1,":  "a:1/0 ,me,:,p,,w,",
		"/s,?db=1":          "/s,/1 :",
		"/s,":               "/s,/0 :",
		"redis://a:1/,":     "a:1/0 :",
	} {
		rdb, err := Dial(url, false)
		if err != nil {
			t.Errorf("%q: %v", url, err)
			continue
		}
		var got string
		switch rdb := rdb.(type) {
		case *redis.Client:
			o := rdb.Options()
			got = fmt.Sprintf("%s/%d %s:%s", o.Addr, o.DB, o.Username, o.Password)
		case *redis.ClusterClient:
			got = fmt.Sprint("cluster ", rdb.Options().Addrs)
		}
		_ = rdb.Close()
		if got != want {
			t.Errorf("%q: got %q, want %q", url, got, want)
		}
	}
}

// "$A,$B" with empty variables must not lock on localhost.
func TestAListWithoutHostsIsRefused(t *testing.T) {
	for _, url := range []string{",", " , ,", "redis://:secret@,/0", ",?master_name=m"} {
		rdb, err := Dial(url, false)
		if err == nil {
			_ = rdb.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "commas but no host") {
			t.Errorf("%q: got %v, want an error about the commas", url, err)
		}
	}
}
