package script

import "context"

// This file keeps the servers behind a sharding proxy from being taken for a failover.
//
// A check that shares the call of an acquire runs on that lock's server. Until the client has found
// the proxy, each server would thus seem to have replaced the previous one. But a real successor
// was a replica of the earlier server, or needs new connections. If neither is so, the witness
// changes nothing and reports its doubt. The client then probes the endpoint, once in its life.

// suspectsProxy reports whether another server than that of s, which may be nil, needs a probe.
func (f *Confirmer) suspectsProxy(s *sighting, now churn) bool {
	return s != nil && f.topology.nodes == nil && s.churn.discarded == now.discarded && !f.probed.Load()
}

// resolveDoubt probes the endpoint with the keys that have led w and the previous witness to
// different servers. Only the Redis client's own timeouts bound the call.
func (w *Witness) resolveDoubt() {
	f := w.confirmer
	f.probing <- struct{}{}
	defer func() { <-f.probing }()
	if !f.probed.Load() {
		defer f.probed.Store(true)
		routes := []string{w.route, w.server.sighting.Load().route}
		_, _ = f.topology.probeAndLearn(w.server.to, &keySpace{like: w.route}, routes) // it records any proxy
	}
}

// recordAfterDoubt is record, except that it resolves a doubt and sends another witness. The reading
// has no epoch if the endpoint is a proxy.
func (w *Witness) recordAfterDoubt(ctx context.Context, reply Reply) (reading, refusal, error) {
	r, refused, err := w.record(reply)
	if !r.doubts {
		return r, refused, err
	}
	if w.resolveDoubt(); w.confirmer.topology.hidesServers() != nil {
		return r, refusal{}, nil
	}
	return w.confirmer.sendWitness(ctx, w.server)
}
