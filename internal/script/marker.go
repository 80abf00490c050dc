package script

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// The name of a primary's recovery marker, except on a cluster, and what the name of its
// epoch marker adds to that. recovery.lua and epoch.lua describe them.
const (
	MarkerName  = "holdfast_recovery"
	EpochSuffix = ":epoch"
)

// ClusterMarkerName returns one of the series of names for the marker of a cluster node.
func ClusterMarkerName(number int64) string { return MarkerName + ":" + strconv.FormatInt(number, 10) }

// ClusterMarkers is how many names of the series are tried. A node with one slot is missed
// with a probability of e^-16.
const ClusterMarkers = 16 * keys.Slots

// A markerSearch finds the key of a server's marker. A client uses only one kind of marker.
type markerSearch struct {
	topology *Topology
	keyOf    func(name string) string
	single   string // the key, except on a cluster
	// shared means that all clients of a node must use the same marker, because each has its
	// own grace period. They repeat the search, in case resharding has brought an earlier name.
	shared bool
}

func newMarkerSearch(t *Topology, c *Confirmation) markerSearch {
	keyOf := c.Key
	switch {
	case c.Grace > 0 && c.Enabled():
		keyOf = func(name string) string { return c.Key(name + EpochSuffix) }
	case c.Grace > 0:
		keyOf = func(name string) string { return mapUnexpected(c.Key, name+EpochSuffix) }
	}
	return markerSearch{t, keyOf, keyOf(MarkerName), c.Grace > 0}
}

// mapUnexpected maps the name of a marker that the application has not asked for. It leaves
// the name unchanged if the mapper does not keep it recognizable. A mapper that hashes all
// names to a few keys would otherwise put the marker into a lock.
func mapUnexpected(mapper func(string) string, name string) string {
	if key := mapper(name); strings.Contains(strings.ToLower(key), "recovery") {
		return key
	}
	return name
}

// A markerChoice is the progress of the search on one cluster node.
type markerChoice struct {
	inUse atomic.Pointer[numberedMarker]
	first atomic.Int64 // the lowest number that may be used
}

type numberedMarker struct {
	number int64
	key    string
	found  time.Time
}

// errNoMarker has the class Refused.
var errNoMarker error = replyError("the name mapper puts no marker key on the lock's cluster node, " +
	"which WithRecoveryDelay or WithReplicaAcks requires; " + markerAdvice)

const markerAdvice = "it must add no hash tag to names that start with " + MarkerName

// keyOn returns the key of the marker on node. On a cluster, that is the first of a series of
// names that is on the node, so clients usually share it. For a recovery delay, any marker on
// the node is valid.
func (m *markerSearch) keyOn(node *redis.Client, choice *markerChoice) (_ string, err error) {
	if m.topology.nodes == nil {
		return m.single, nil
	}
	defer Recover(&err) // also from the name mapper
	first := choice.first.Load()
	if used := choice.inUse.Load(); used != nil && used.number >= first && (!m.shared || time.Since(used.found) < witnessLife) {
		if m.topology.routesTo(node, used.key) {
			return used.key, nil
		}
	}
	for number := first; number < first+ClusterMarkers; number++ {
		if number == first+maxNamesInOneSlot && m.shareASlot() {
			break
		}
		key := m.keyOf(ClusterMarkerName(number))
		switch owner, err := m.topology.nodeOf(key); {
		case owner == node:
			choice.inUse.Store(&numberedMarker{number, key, time.Now()})
			return key, nil
		case err != nil && !strings.Contains(err.Error(), masterNotOnline): // which concerns another node
			return "", err
		}
	}
	return "", errNoMarker
}

// maxNamesInOneSlot is how many consecutive names must have the same hash tag before all are
// taken to have it. A mapper may choose among a few tags.
const maxNamesInOneSlot = 32

// shareASlot reports whether the name mapper gives all markers the same hash tag.
func (m *markerSearch) shareASlot() bool {
	tagOf := func(number int64) string { return tagOrKey(m.keyOf(ClusterMarkerName(number))) }
	for number := range int64(maxNamesInOneSlot) {
		if tagOf(number) != tagOf(number+1) {
			return false
		}
	}
	return true
}

// skip stops using a marker whose slot is leaving the node. Otherwise nothing would be
// confirmed on the node until the migration has finished.
func (m *markerSearch) skip(choice *markerChoice) {
	if used := choice.inUse.Load(); used != nil && !m.shareASlot() { // otherwise the next one is leaving too
		choice.first.Store(max(choice.first.Load(), used.number) + 1)
	}
}

// mapsLocksTo reports whether the name mapper puts any of a sample of names on a cluster
// node. It may derive a hash tag from any segment of a name, so all segments vary.
func (f *Confirmer) mapsLocksTo(node *redis.Client) bool {
	for i := range 1024 {
		name := fmt.Sprint("holdfast-check-", i) + strings.Repeat(fmt.Sprint(":", i), i%4)
		if owner, _ := f.topology.nodes.MasterForKey(f.topology.background, f.Key(name)); owner == node {
			return true
		}
	}
	return false
}
