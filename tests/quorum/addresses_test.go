package quorum_test

import (
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestQuorumMembersThatShareAnAddressGetOneWarning(t *testing.T) {
	t.Parallel()
	type clients = []redis.UniversalClient
	offline := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	plain := func(port, db int) *redis.Client {
		return redis.NewClient(&redis.Options{Addr: fmt.Sprint("127.0.0.1:", port), DB: db, Dialer: offline})
	}
	sentinel := func(master string) *redis.Client {
		return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: master, Dialer: offline})
	}
	for name, test := range map[string]struct {
		rdbs clients
		want string
	}{
		"all":       {clients{plain(1, 0), plain(1, 0), plain(1, 0)}, "[127.0.0.1:1]"},
		"databases": {clients{plain(1, 0), plain(2, 0), plain(2, 1)}, "[127.0.0.1:2]"},
		"none":      {clients{plain(1, 0), plain(2, 0), plain(3, 0)}, "[]"},
		"sentinels": {clients{sentinel("a"), sentinel("b"), sentinel("c")}, "[]"},
	} {
		var log fixture.Log
		var c []*holdfast.Client
		for _, rdb := range test.rdbs {
			t.Cleanup(func() { _ = rdb.Close() })
			c = append(c, fixture.NewClient(t, rdb, holdfast.WithLogger(log.Logger())))
		}
		for i, lock := range []string{"a", "b", "c"} { // in different orders
			c[i].RedLock(c[i].RLock(lock), c[(i+1)%3].RLock(lock), c[(i+2)%3].RLock(lock))
		}
		var got []any
		for _, line := range log.Lines(t, "holdfast: members of a quorum lock share an address; each needs an independent server") {
			got = append(got, line["address"])
		}
		if fmt.Sprint(got) != test.want {
			t.Errorf("%s: got warnings for %v, want %s", name, got, test.want)
		}
	}
}
