package script

import (
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// markerName is the name of a primary's marker; see witness.lua. On a cluster it is
// followed by a colon and a number.
const markerName = "holdfast_recovery"

// A primary is a server to which a pipeline with a witness can be sent.
type primary struct {
	to     processor // sends a whole pipeline on one connection to this server
	marker string
	*primaryState
}

// A primaryState is what the client remembers about the server at one address. It only
// saves work: every batch has its own witness, so stale state confirms nothing.
type primaryState struct {
	ready    atomic.Bool                   // no preflight is needed
	recovery atomic.Pointer[RecoveryError] // the latest delay, which may have ended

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

// recovering returns an error while the latest delay lasts.
func (p *primaryState) recovering() error {
	if e := p.recovery.Load(); e != nil && time.Now().Before(e.Until) {
		return e
	}
	return nil
}

// LatestRecovery returns the latest recovery delay of the server of key, or nil.
func (s *Sender) LatestRecovery(key string) *RecoveryError {
	if s.confirmation.RecoveryDelay == 0 {
		return nil
	}
	if state, ok := s.primaries.Load(s.ServerOf(key)); ok {
		return state.(*primaryState).recovery.Load()
	}
	return nil
}

func (s *Sender) stateOf(server string) *primaryState {
	state, ok := s.primaries.Load(server)
	if !ok {
		state, _ = s.primaries.LoadOrStore(server, new(primaryState))
	}
	return state.(*primaryState)
}

// primaryFor returns the primary that has key. Unless the client is a cluster client, it
// is reached through to.
func (s *Sender) primaryFor(to processor, key string) (*primary, error) {
	if s.cluster == nil {
		return &primary{to, s.singleMarker, s.stateOf("")}, nil
	}
	node, err := s.cluster.MasterForKey(s.BackgroundContext, key)
	if err != nil {
		return nil, err
	}
	s.slotsKnown.Store(true)
	p, err := s.primaryOn(node)
	if errors.Is(err, errNoMarker) {
		if owner, _ := s.cluster.MasterForKey(s.BackgroundContext, key); owner != node {
			err = errors.New("holdfast: the lock's slot has just moved to another node")
		}
	}
	return p, err
}

// errNoMarker has the class Refused.
var errNoMarker error = replyError("the name mapper puts no marker key on the lock's cluster node, " +
	"which WithRecoveryDelay or WithReplicaAcks requires")

// primaryOn returns a cluster node as a primary. Its marker is the first of a series of
// names that is on the node, so clients usually share it. Any marker on the node is valid.
func (s *Sender) primaryOn(node *redis.Client) (*primary, error) {
	p := &primary{to: node, primaryState: s.stateOf(node.Options().Addr)}
	isOnNode := func(number int64) (bool, error) {
		p.marker = s.confirmation.Key(markerName + ":" + strconv.FormatInt(number, 10))
		owner, err := s.cluster.MasterForKey(s.BackgroundContext, p.marker)
		return owner == node, err
	}
	first, current := p.firstMarker.Load(), p.markerNumber.Load()
	if found, err := isOnNode(max(first, current)); found || err != nil {
		return p, err
	}
	names := int64(16 * keys.Slots) // a node with one slot is missed with a probability of e^-16
	if key := s.confirmation.Key; tagOrKey(key(markerName+":0")) == tagOrKey(key(markerName+":1")) {
		names = 1 // the name mapper adds a fixed hash tag
	}
	for number := first; number < first+names; number++ {
		if found, err := isOnNode(number); found || err != nil {
			p.markerNumber.Store(number)
			return p, err
		}
	}
	return nil, errNoMarker
}

// skipMarker stops using a marker whose slot is leaving the node. Otherwise nothing would
// be confirmed on the node until the migration has finished.
func (p *primaryState) skipMarker() {
	p.firstMarker.Store(max(p.firstMarker.Load(), p.markerNumber.Load()) + 1)
}
