package script

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A primary is a server to which a pipeline with a witness can be sent.
type primary struct {
	to     processor     // sends a whole pipeline to this server
	node   *redis.Client // see Topology.nodeOf
	marker string
	*primaryState
}

// A primaryState is what the client remembers about the server at one address.
//
// With a Confirmation, it only decides what to ask the server. Stale state then confirms
// nothing, because every batch has its own witness, and refuses nothing, because every refusal
// follows a new witness. Otherwise, grace.go says for how long a witness counts.
type primaryState struct {
	ready    atomic.Bool                   // no preflight is needed
	recovery atomic.Pointer[RecoveryError] // the latest delay or grace period, which may have ended

	missingAcks atomic.Pointer[AcksError] // see Confirmer.MissingAcks

	// Except on a cluster, the start of the recovery marker in server milliseconds, and
	// whether that has changed since the route was last verified.
	markerStart atomic.Int64
	replaced    atomic.Bool

	choice     markerChoice
	firstEpoch atomic.Pointer[string] // see noteEpoch
	sighting   atomic.Pointer[sighting]
	memory     atomic.Pointer[memoryReading]
	witnessing atomic.Int32 // the batches in flight that have a witness; see Confirmer.current

	redirected atomic.Pointer[string] // see Confirmer.RedirectWitness

	// Results of sinceEpoch.
	tried, checked atomic.Int64 // of the latest acquire, and the latest successful check
	hadHolds       atomic.Int64 // of the latest attempt to verify holds
	noMarkerUntil  atomic.Int64 // see doWithoutMarker
}

// sinceEpoch converts a time for an atomic value. The result is positive, even in a bubble
// of package synctest, whose clock is behind.
func sinceEpoch(t time.Time) int64 { return int64(t.Sub(epoch)) + 1<<62 }

// recordMarker notices a marker with another start, which may be that of another server.
func (p *primaryState) recordMarker(start int64) {
	if previous := p.markerStart.Swap(start); previous != 0 && previous != start {
		p.replaced.Store(true)
	}
}

func (f *Confirmer) stateOf(server string) *primaryState {
	state, ok := f.primaries.Load(server)
	if !ok {
		state, _ = f.primaries.LoadOrStore(server, new(primaryState))
	}
	return state.(*primaryState)
}

// unmarked returns a result of Topology.nodeOf as a primary, without the key of its marker.
func (f *Confirmer) unmarked(to processor, node *redis.Client) *primary {
	server := ""
	if f.topology.nodes != nil {
		server = node.Options().Addr
	}
	return &primary{to: to, node: node, primaryState: f.stateOf(server)}
}

// primaryFor returns the primary that confirms the operations on key. Unless the client is a
// cluster client, it is reached through to.
func (f *Confirmer) primaryFor(to processor, key string) (*primary, error) {
	node, err := f.topology.nodeOf(key)
	if err != nil {
		return nil, err
	}
	if f.topology.cluster == nil {
		p := f.unmarked(to, node)
		p.marker = f.markers.single
		return p, nil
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

// primaryOn returns a cluster node as a primary that confirms operations.
func (f *Confirmer) primaryOn(node *redis.Client) (p *primary, err error) {
	p = f.unmarked(node, node)
	p.marker, err = f.markers.keyOn(node, &p.choice)
	return p, err
}
