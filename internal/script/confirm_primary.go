package script

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// MarkerName is the name of a primary's marker, except on a cluster; see witness.lua.
const MarkerName = "holdfast_recovery"

// ClusterMarkerName returns one of the series of names for the marker of a cluster node.
func ClusterMarkerName(number int64) string { return MarkerName + ":" + strconv.FormatInt(number, 10) }

// ClusterMarkers is how many names of the series are tried. A node with one slot is missed
// with a probability of e^-16.
const ClusterMarkers = 16 * keys.Slots

// A primary is a server to which a pipeline with a witness can be sent.
type primary struct {
	to     processor // sends a whole pipeline on one connection to this server
	marker string
	*primaryState
}

// A primaryState is what the client remembers about the server at one address. It only
// decides what to ask the server. Stale state thus confirms nothing, because every batch
// has its own witness, and refuses nothing, because every refusal follows a new witness.
type primaryState struct {
	ready    atomic.Bool                   // no preflight is needed
	recovery atomic.Pointer[RecoveryError] // the latest delay, which may have ended

	missingAcks atomic.Pointer[AcksError] // see Confirmer.MissingAcks

	// Except on a cluster, the start of the marker in server milliseconds, and whether
	// that has changed since the route was last verified.
	markerStart atomic.Int64
	replaced    atomic.Bool

	// On a cluster, the number of the marker in use, and the lowest that may be used.
	markerNumber, firstMarker atomic.Int64
}

// A RecoveryError means that a server grants no new locks because of the recovery delay.
type RecoveryError struct {
	// Since is when the client learned of the delay. Until is when the delay ends.
	Since, Until time.Time
}

func (e *RecoveryError) Error() string {
	left := max(time.Until(e.Until), 0) + 100*time.Millisecond - 1
	return fmt.Sprintf("holdfast: the server may have lost locks (restart, failover, flush or first use), "+
		"and its recovery delay has %v left", left.Truncate(100*time.Millisecond))
}

// beginRecovery records that the server's delay has run for age, and ends after left. If
// it began before the previous one ended, it continues that one.
func (p *primaryState) beginRecovery(age, left time.Duration) error {
	now := time.Now()
	e := &RecoveryError{Since: now, Until: now.Add(left)}
	if previous := p.recovery.Load(); previous != nil && now.Add(-age).Before(previous.Until) {
		e.Since = previous.Since
	}
	p.recovery.Store(e)
	return e
}

// isRecovering reports whether the latest delay is expected to last until now.
func (p *primaryState) isRecovering() bool {
	e := p.recovery.Load()
	return e != nil && time.Now().Before(e.Until)
}

// endRecovery records that the server has no delay, which may be earlier than expected.
func (p *primaryState) endRecovery() {
	if e, now := p.recovery.Load(), time.Now(); e != nil && now.Before(e.Until) {
		p.recovery.CompareAndSwap(e, &RecoveryError{Since: e.Since, Until: now})
	}
}

// recordMarker notices a marker with another start, which may be that of another server.
func (p *primaryState) recordMarker(start int64) {
	if previous := p.markerStart.Swap(start); previous != 0 && previous != start {
		p.replaced.Store(true)
	}
}

// LatestRecovery returns the latest recovery delay of the server of key, or nil.
func (f *Confirmer) LatestRecovery(key string) *RecoveryError {
	if f.RecoveryDelay == 0 {
		return nil
	}
	if state, ok := f.primaries.Load(f.topology.ServerOf(key)); ok {
		return state.(*primaryState).recovery.Load()
	}
	return nil
}

func (f *Confirmer) stateOf(server string) *primaryState {
	state, ok := f.primaries.Load(server)
	if !ok {
		state, _ = f.primaries.LoadOrStore(server, new(primaryState))
	}
	return state.(*primaryState)
}

// primaryFor returns the primary that has key. Unless the client is a cluster client, it
// is reached through to.
func (f *Confirmer) primaryFor(to processor, key string) (*primary, error) {
	if f.topology.cluster == nil {
		return &primary{to, f.singleMarker, f.stateOf("")}, nil
	}
	node, err := f.topology.nodeOf(key)
	if err != nil {
		return nil, err
	}
	f.topology.noteSlotsKnown()
	p, err := f.primaryOn(node)
	if errors.Is(err, errNoMarker) {
		if owner, lookupErr := f.topology.nodeOf(key); errors.Is(lookupErr, errHook) {
			err = lookupErr
		} else if owner != node {
			err = errors.New("holdfast: the lock's slot has just moved to another node")
		}
	}
	return p, err
}

// errNoMarker has the class Refused.
var errNoMarker error = replyError("the name mapper puts no marker key on the lock's cluster node, " +
	"which WithRecoveryDelay or WithReplicaAcks requires; " +
	"it must add no hash tag to names that start with " + MarkerName)

// primaryOn returns a cluster node as a primary. Its marker is the first of a series of
// names that is on the node, so clients usually share it. Any marker on the node is valid.
func (f *Confirmer) primaryOn(node *redis.Client) (_ *primary, err error) {
	defer Recover(&err) // also from the name mapper
	p := &primary{to: node, primaryState: f.stateOf(node.Options().Addr)}
	isOnNode := func(number int64) (bool, error) {
		p.marker = f.Key(ClusterMarkerName(number))
		owner, err := f.topology.nodeOf(p.marker)
		return owner == node, err
	}
	first, current := p.firstMarker.Load(), p.markerNumber.Load()
	if found, err := isOnNode(max(first, current)); found || err != nil {
		return p, err
	}
	names := int64(ClusterMarkers)
	if f.markersShareASlot() {
		names = 1
	}
	for number := first; number < first+names; number++ {
		if found, err := isOnNode(number); found || err != nil {
			p.markerNumber.Store(number)
			return p, err
		}
	}
	return nil, errNoMarker
}

// markersShareASlot reports whether the name mapper gives all markers the same hash tag.
// It compares many, because a mapper may choose among a few tags.
func (f *Confirmer) markersShareASlot() bool {
	tagOf := func(number int64) string { return tagOrKey(f.Key(ClusterMarkerName(number))) }
	for number := range int64(32) {
		if tagOf(number) != tagOf(number+1) {
			return false
		}
	}
	return true
}

// skipMarker stops using a marker whose slot is leaving the node. Otherwise nothing would
// be confirmed on the node until the migration has finished.
func (f *Confirmer) skipMarker(p *primary) {
	if !f.markersShareASlot() { // otherwise the next one is leaving too
		p.firstMarker.Store(max(p.firstMarker.Load(), p.markerNumber.Load()) + 1)
	}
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
