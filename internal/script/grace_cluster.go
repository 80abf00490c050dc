package script

import (
	"context"
	"errors"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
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
	if p.marker, err = f.markers.keyOn(p.node, &p.choice); errors.Is(err, errNoMarker) {
		f.doWithoutMarker(p)
	} else if err == nil {
		r, refused, err := f.sendWitness(ctx, p)
		v = f.judge(p, true, r, refused, err)
	}
	return &v
}

// successorOf returns the master that has key instead of node. It returns nil if it finds none,
// and an error if node cannot be asked. While a slot migrates, the slot map still names its
// source, so a reload after each ASK would only make the lock depend on other nodes.
func (t *Topology) successorOf(ctx context.Context, node *redis.Client, key string) (*redis.Client, error) {
	if owner, err := t.nodeOf(key); owner != node {
		return owner, err
	}
	err := processForKeys(ctx, node, "exists", []string{key})[0].Err()
	if isUnreachable(err) {
		return nil, err
	} else if !isRedirect(err) {
		return nil, nil
	}
	address := redirectAddress(err.Error())
	successor := t.masterAt(address)
	if successor == nil && redis.HasErrorPrefix(err, "MOVED ") {
		successor = t.reloadMasters(ctx)[address]
	}
	return successor, nil
}

// masterAt returns the master with the given address, or nil. go-redis lists its nodes only after
// a reload, so this samples the slot map, and may miss a master with very few slots.
func (t *Topology) masterAt(address string) *redis.Client {
	for i := range keys.Slots / 4 {
		if node, _ := t.nodeOf(strconv.Itoa(i)); node != nil && node.Options().Addr == address {
			return node
		}
	}
	return nil
}

// recordRedirect remembers the key of c if it was redirected; see RedirectWitness.
func (f *Confirmer) recordRedirect(c *command) {
	if f.topology.nodes != nil && c.last.rewritten.Load() && !c.items[0].op.IsWitness() {
		key := c.items[0].key()
		f.stateOf(f.topology.ServerOf(key)).redirected.Store(&key)
	}
}

// RedirectWitness returns a witness for the node to which server last redirected a lock, or nil.
// The client may have holds there, which the marker of server does not cover. The witness has
// the lock's key, and so follows the same redirect.
func (f *Confirmer) RedirectWitness(server string) *Witness {
	key := f.stateOf(server).redirected.Load()
	if key == nil || !f.HasEpochs() || f.topology.ServerOf(*key) != server {
		return nil
	}
	return f.newWitness(&primary{marker: *key, primaryState: new(primaryState)}, identifies)
}

// ForgetRedirect records that w, a result of RedirectWitness, was not redirected.
func (f *Confirmer) ForgetRedirect(server string, w *Witness) {
	redirected := &f.stateOf(server).redirected
	if key := redirected.Load(); key != nil && *key == w.server.marker {
		redirected.CompareAndSwap(key, nil)
	}
}
