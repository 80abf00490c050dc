package script

import (
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file has what the client remembers about the epoch of each server; see grace.go.

// A sighting is what a witness has shown of an epoch marker. It is immutable.
type sighting struct {
	server     *primary
	value      string         // the marker's field "epoch"
	grace      *RecoveryError // nil if there was no grace period
	sent       time.Time
	churn      churn
	route      string // see Witness
	comparison []byte // the argument of check.lua that compares the marker with value

	// granting is the name of the latest epoch that the client has seen outside a grace period.
	granting string
	// protectsUntil is the earliest end of a grace period that directly follows that epoch, or
	// zero. A receipt may still end it if awaitsReceipt is set.
	protectsUntil time.Time
	awaitsReceipt bool
}

func epochName(value string) string {
	name, _, _ := strings.Cut(value, " ")
	return name
}

// latestSighting returns the client's latest sighting of the marker of p, or nil. After a failover
// in a cluster, that was at another address. If resharding has brought the node another marker,
// the value in its earlier one can still show a restart.
func (f *Confirmer) latestSighting(p *primary) *sighting {
	latest := p.sighting.Load()
	for _, other := range f.primaries.Range {
		s := other.(*primaryState).sighting.Load()
		if s != nil && s.server.marker == p.marker && (latest == nil || s.sent.After(latest.sent)) {
			latest = s
		}
	}
	// The witness of a marker that has left the node may have followed it.
	if latest == nil || latest.server.marker != p.marker && !f.topology.routesTo(p.node, latest.server.marker) {
		return nil
	}
	return latest
}

// addEvidence adds what the client knows about its server to the request of w.
func (f *Confirmer) addEvidence(w *Witness) {
	r, p := &w.request, w.server
	r.doubts = w.role == marksEpoch && f.suspectsProxy(p.sighting.Load(), w.churn)
	if latest := f.latestSighting(p); latest != nil {
		r.known, r.old = latest.value, latest.server.marker != p.marker || time.Since(latest.sent) > MarkerLife*5/6
		r.holds = f.ReliesOnHolds() && (!r.old || p.hadHolds.Load() > sinceEpoch(time.Now().Add(-MarkerLife)))
	}
}

// recordEpoch stores what w has read in the epoch marker, unless a later witness has been
// faster. The grace period is reported once.
func (f *Confirmer) recordEpoch(w *Witness, r reading) *sighting {
	p, name := w.server, epochName(r.epoch)
	s := &sighting{
		server: p, value: r.epoch, sent: w.sent, churn: w.churn, route: w.route, comparison: []byte("=" + r.epoch),
		granting: name, awaitsReceipt: r.awaitsReceipt,
	}
	f.noteEpoch(p, name)
	f.sawEpoch.Store(true)
	var isNewPeriod bool
	if r.grace > 0 {
		f.hadGrace.Store(true)
		s.grace, isNewPeriod = p.beginRecovery(max(f.Grace-r.grace, 0), r.grace, RecoveryError{Grace: true, AwaitsReceipt: r.awaitsReceipt})
		s.granting = ""
		if previous := f.latestSighting(p); previous != nil {
			s.granting = previous.granting
		}
		if r.predecessor != "" && r.predecessor == s.granting {
			s.protectsUntil = w.sent.Add(r.grace - r.grace/100) // allows for clock drift
		}
	}
	if latest := p.storeSighting(s); latest.grace == nil {
		p.endRecovery()
		f.endPeriodOf(epochName(latest.value))
	}
	if isNewPeriod {
		f.OnGrace(p.marker, s.grace)
	}
	return s
}

// noteEpoch compares the name of an epoch with the first one in the marker of p and at its address.
func (f *Confirmer) noteEpoch(p *primary, name string) {
	first, _ := f.firstEpochs.LoadOrStore(p.marker, name)
	if p.firstEpoch.CompareAndSwap(nil, &name); first != name || *p.firstEpoch.Load() != name {
		f.mayHaveMoved.Store(true)
	}
}

// SawOneEpoch reports whether each server has shown the client a single epoch, in a check of
// every grant. None of its leases can then come from a former master.
func (f *Confirmer) SawOneEpoch() bool { return f.HasEpochs() && !f.mayHaveMoved.Load() }

// storeSighting stores s unless there is a later sighting, and returns the latest.
func (p *primaryState) storeSighting(s *sighting) *sighting {
	for {
		latest := p.sighting.Load()
		if latest != nil && latest.sent.After(s.sent) {
			return latest
		}
		if p.sighting.CompareAndSwap(latest, s) {
			return s
		}
	}
}

// endPeriodOf ends the grace period of the named epoch at every address. After a redirect, the
// client has seen its start and its end at different ones.
func (f *Confirmer) endPeriodOf(name string) {
	if !f.hadGrace.Load() {
		return
	}
	for _, state := range f.primaries.Range {
		p := state.(*primaryState)
		if s := p.sighting.Load(); s != nil && s.grace != nil && epochName(s.value) == name {
			p.endRecovery()
		}
	}
}

// AwaitsReceipt reports whether the server of key is in a grace period that may end early.
func (f *Confirmer) AwaitsReceipt(key string) bool {
	s := f.latestSighting(&primary{marker: key, primaryState: new(primaryState)})
	return s != nil && s.awaitsReceipt && s.grace.lasts()
}

// Protection returns until when a holder may trust a lock that the server of key has lost. That
// is the end of a grace period that has kept out new owners ever since a restart or promotion,
// and that no receipt can end. Without one, it is the zero time. Protection does not block.
//
// known is false if the answer needs a [Confirmer.ProtectingWitness] first, because the client
// may have changed servers, or because the period may still end early.
func (f *Confirmer) Protection(key string) (until time.Time, known bool) {
	if !f.HasEpochs() {
		return time.Time{}, true
	}
	state := f.stateOf(f.topology.ServerOf(key))
	s := state.sighting.Load()
	if s == nil || s.churn != f.churn(s.server) || s.awaitsReceipt && !s.protectsUntil.IsZero() {
		return time.Time{}, state.lacksMarker()
	}
	return s.protectsUntil, true
}

// ProtectingWitness is [Confirmer.Witness] for a holder that has found its lock missing. It keeps
// the server's grace period from ending early.
func (f *Confirmer) ProtectingWitness(key string) *Witness {
	w := f.Witness(key, true)
	w.request.fix = true
	return w
}

// Protection records the reply to w, a result of ProtectingWitness, and returns the time that
// [Confirmer.Protection] describes.
func (w *Witness) Protection(reply Reply) time.Time {
	if r, _, _ := w.record(reply); r.epoch != "" {
		if s := w.server.sighting.Load(); !s.awaitsReceipt {
			return s.protectsUntil
		}
	}
	return time.Time{}
}

// A churn counts the connections that the pools of a server have dialed and discarded.
type churn struct{ dialed, discarded uint32 }

func (f *Confirmer) churn(p *primary) churn {
	var stats redis.PoolStats
	if p.node != nil {
		stats = *p.node.PoolStats()
	} else {
		stats = f.topology.PoolStats()
	}
	if second := stats.PipelineStats; second != nil {
		stats.Misses, stats.StaleConns = stats.Misses+second.Misses, stats.StaleConns+second.StaleConns
	}
	return churn{stats.Misses, stats.StaleConns}
}

// current returns the latest sighting if it still describes the server, and otherwise nil. A
// connection cannot outlive its server, so that is the same process while the pool has kept all
// connections. Only witnessLife covers a process that is demoted and promoted again.
//
// While the next witness is in flight, the sighting lasts a little longer. Otherwise every batch
// would have a witness when Redis is slow, and make it slower still.
func (f *Confirmer) current(p *primary) *sighting {
	s := p.sighting.Load()
	if s == nil || s.server.marker != p.marker || s.grace != nil && !s.grace.lasts() {
		return nil
	}
	life := witnessLife
	if p.witnessing.Load() > 0 {
		life = maxWitnessLife
	}
	if time.Since(s.sent) >= life || s.churn != f.churn(p) || p.memory.Load().needsSecondReading() {
		return nil
	}
	return s
}
