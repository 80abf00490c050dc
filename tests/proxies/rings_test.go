package proxies

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A redis.Ring moves keys to another server when one fails, which would break mutual
// exclusion. A wrapper that only has a ring in a named field is accepted.
func TestNewRejectsARingHoweverItIsWrapped(t *testing.T) {
	t.Parallel()
	noDial := func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": fixture.ClosedAddr}, Dialer: noDial})
	defer ring.Close()
	plain := redistest.NewClient(&redis.Options{Addr: fixture.ClosedAddr, Dialer: noDial})
	defer plain.Close()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{fixture.ClosedAddr}, Dialer: noDial})
	defer cluster.Close()
	type base struct{ *redis.Ring }
	type deep struct{ *base }
	type withRingField struct {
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
		"embedded twice":                    {deep{&base{ring}}, true},
		"in an embedded interface":          {&fixture.WrappedClient{UniversalClient: ring}, true},
		"in nested interfaces":              {&fixture.WrappedClient{UniversalClient: &fixture.WrappedClient{UniversalClient: deep{&base{ring}}}}, true},
		"a plain client in an interface":    {&fixture.WrappedClient{UniversalClient: plain}, false},
		"a cluster client, embedded":        {fixture.WrappedClusterClient{ClusterClient: cluster}, false},
		"a plain client with a ring field":  {&withRingField{plain, ring}, false},
		"a ring with a ring field":          {&withRingField{ring, ring}, true},
		"an embedded interface that is nil": {&fixture.WrappedClient{}, false},
	} {
		c, err := holdfast.New(row.rdb)
		if c != nil {
			defer c.Close()
		}
		if refused := err != nil && strings.Contains(err.Error(), "*redis.Ring"); refused != row.refused || (err == nil) == row.refused {
			t.Errorf("%s: got %v, want refused = %v", name, err, row.refused)
		}
	}
}
