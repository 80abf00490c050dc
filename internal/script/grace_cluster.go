package script

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// This file applies the grace period to locks whose slot has moved or is migrating. go-redis
// redirects each command of a pipeline by itself, so such a lock is on another node than the
// marker that its client reads.
//
// A grant is trusted only after a later witness on the node that made it, or if that node has
// no marker. If the witness gets no reply, the grant is treated like one whose own reply was lost.

// judgeRedirected leaves a verdict on the commands that have granted locks on other nodes than p.
func (f *Confirmer) judgeRedirected(ctx context.Context, p *primary, commands []*command) {
	verdicts := map[*redis.Client]*verdict{}
	for _, c := range commands {
		key := c.items[0].key()
		if !c.last.rewritten.Load() && f.topology.routesTo(p.node, key) || !hasGranted(c) {
			continue
		}
		node, err := f.topology.successorOf(ctx, p.node, key)
		if err != nil {
			c.verdict = &verdict{err: errReplyLost}
			continue
		}
		if node != nil && verdicts[node] == nil {
			verdicts[node] = f.judgeNode(ctx, f.unmarked(p.to, node))
		}
		c.verdict = verdicts[node]
	}
}

// judgeNode sends a witness to p, which has executed a grant, and returns the verdict.
func (f *Confirmer) judgeNode(ctx context.Context, p *primary) *verdict {
	var v verdict
	var err error
	if p.lacksMarker() {
		return &v
	}
	if p.marker, err = f.markers.keyOn(p.node, &p.choice); err == nil {
		r, refused, err := f.sendWitness(ctx, p)
		v = f.judge(p, true, r, refused, err)
	}
	return &v
}

// successorOf returns the master that has key instead of node. It returns nil if there is none
// that has slots, and an error if node cannot be asked. While a slot migrates, the slot map
// still names its source.
func (t *Topology) successorOf(ctx context.Context, node *redis.Client, key string) (*redis.Client, error) {
	if owner, err := t.nodeOf(key); owner != node {
		return owner, err
	}
	switch err := processForKeys(ctx, node, "exists", []string{key})[0].Err(); {
	case isRedirect(err):
		return t.reloadMasters(ctx)[redirectAddress(err.Error())], nil
	case isUnreachable(err):
		return nil, err
	}
	return nil, nil
}

// countRedirect records whether c was redirected. A witness of the marker may then not cover all
// holds, so Identity.Version changes, and the client verifies them. That is redirected too, and
// so repeats at every poll until the slot map is right.
func (f *Confirmer) countRedirect(c *command) {
	if f.topology.nodes != nil && c.last.rewritten.Load() && f.HasEpochs() {
		f.stateOf(f.topology.ServerOf(c.items[0].key())).redirects.Add(1)
	}
}
