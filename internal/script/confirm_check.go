package script

import (
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"
)

// CheckConfirmation verifies that a primary can confirm locks, and starts its marker.
// node is nil unless the client is a cluster client. recovering is why the server grants
// no new locks yet, if so. Only the Redis client's own timeouts bound the call.
func (s *Sender) CheckConfirmation(node *redis.Client) (recovering, err error) {
	var p *primary
	if node == nil {
		p, err = s.primaryFor(s.rdb, "")
	} else {
		p, err = s.primaryOn(node)
	}
	if errors.Is(err, errNoMarker) && !s.mapsLocksTo(node) {
		return nil, nil
	}
	if err == nil {
		_, err = s.preflight(p, []string{p.marker}, nil)
	}
	if err != nil {
		return nil, err
	}
	v := s.processWitnessed(s.BackgroundContext, p, nil)
	return v.recovering, v.err
}

// mapsLocksTo reports whether the name mapper puts any of a sample of names on a cluster
// node. It may derive a hash tag from any segment of a name, so all segments vary.
func (s *Sender) mapsLocksTo(node *redis.Client) bool {
	for i := range 1024 {
		name := fmt.Sprint("holdfast-check-", i) + strings.Repeat(fmt.Sprint(":", i), i%4)
		if owner, _ := s.cluster.MasterForKey(s.BackgroundContext, s.confirmation.Key(name)); owner == node {
			return true
		}
	}
	return false
}
