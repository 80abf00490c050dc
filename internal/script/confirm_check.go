package script

import (
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Check verifies that a primary can confirm locks, and starts its marker.
// node is nil unless the client is a cluster client. recovering is why the server grants
// no new locks yet, if so. Only the Redis client's own timeouts bound the call.
func (f *Confirmer) Check(node *redis.Client) (recovering, err error) {
	var p *primary
	if node == nil {
		p, err = f.primaryFor(f.topology.rdb, "")
	} else {
		p, err = f.primaryOn(node)
	}
	if errors.Is(err, errNoMarker) && !f.mapsLocksTo(node) {
		return nil, nil
	}
	if err == nil {
		_, err = f.preflight(p, []string{p.marker}, nil)
	}
	if err != nil {
		return nil, err
	}
	v := f.processWitnessed(f.topology.background, p, nil)
	return v.recovering, v.err
}

// mapsLocksTo reports whether the name mapper puts any of a sample of names on a cluster
// node. It may derive a hash tag from any segment of a name, so all segments vary.
func (f *Confirmer) mapsLocksTo(node *redis.Client) bool {
	for i := range 1024 {
		name := fmt.Sprint("holdfast-check-", i) + strings.Repeat(fmt.Sprint(":", i), i%4)
		if owner, _ := f.topology.cluster.MasterForKey(f.topology.background, f.Key(name)); owner == node {
			return true
		}
	}
	return false
}
