package proxies

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// What moves keys to another server is refused, however it is wrapped; what only has such a client beside is not.
func TestHazardClientsThatMoveKeysAreRefused(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": "127.0.0.1:1"}})
	defer ring.Close()
	plain := redistest.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	defer plain.Close()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer cluster.Close()
	type base struct{ *redis.Ring }
	type deep struct{ *base }
	type beside struct {
		redis.UniversalClient
		cache *redis.Ring
	}
	for name, row := range map[string]struct {
		rdb     redis.UniversalClient
		refused bool
	}{
		"a ring":                            {ring, true},
		"embedded":                          {base{ring}, true},
		"embedded, by pointer":              {&base{ring}, true},
		"embedded in what is embedded":      {deep{&base{ring}}, true},
		"in an embedded interface":          {&fixture.WrappedClient{UniversalClient: ring}, true},
		"in an interface in one":            {&fixture.WrappedClient{UniversalClient: &fixture.WrappedClient{UniversalClient: deep{&base{ring}}}}, true},
		"a plain client in an interface":    {&fixture.WrappedClient{UniversalClient: plain}, false},
		"a cluster client, embedded":        {fixture.WrappedClusterClient{ClusterClient: cluster}, false},
		"a plain client and a ring beside":  {&beside{plain, ring}, false},
		"a ring and another one beside":     {&beside{ring, ring}, true},
		"an embedded interface that is nil": {&fixture.WrappedClient{}, false},
	} {
		c, err := holdfast.New(row.rdb)
		if c != nil {
			defer c.Close()
		}
		if refused := err != nil && strings.Contains(err.Error(), "*redis.Ring"); refused != row.refused || (err == nil) == row.refused {
			t.Errorf("%s: got %v, want it refused %v", name, err, row.refused)
		}
	}
}
