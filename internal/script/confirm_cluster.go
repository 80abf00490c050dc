package script

import (
	"context"
	"net"
	"strings"

	"github.com/redis/go-redis/v9"
)

// maxRedirects is how many MOVED and ASK replies a command follows, as in go-redis.
const maxRedirects = 3

// process is Topology.processAll for commands that need confirmation.
//
// A cluster client sends WAIT, which has no key, to any node, whose replicas would then
// acknowledge nothing of interest. It also follows redirects without the witness. So each
// node's commands go to that node's own client, and redirects are followed here.
func (f *Confirmer) process(ctx context.Context, to processor, commands []*command) {
	if f.topology.cluster == nil {
		p, _ := f.primaryFor(to, "")
		f.processWitnessed(ctx, p, commands)
		f.topology.explainHangUp(commands)
		return
	}
	byNode := map[*redis.Client][]*command{}
	for _, c := range commands {
		if node, err := f.topology.cluster.MasterForKey(ctx, c.items[0].key()); err != nil {
			c.SetErr(unsent{err})
		} else {
			byNode[node] = append(byNode[node], c)
		}
	}
	for hop := 0; len(byNode) > 0; hop++ {
		for node, commands := range byNode {
			f.processOnNode(ctx, node, commands)
		}
		if hop == maxRedirects {
			return
		}
		byNode = f.followRedirects(ctx, byNode)
	}
}

func (f *Confirmer) processOnNode(ctx context.Context, node *redis.Client, commands []*command) {
	p, err := f.primaryOn(node)
	if err == nil {
		f.processWitnessed(ctx, p, commands)
		return
	}
	for _, c := range commands {
		c.SetErr(unsent{replyError("TRYAGAIN The lock's slot is migrating to a node without a recovery marker.")})
	}
}

// followRedirects rebuilds the commands that were redirected, which proves that they were
// not executed, and returns them by their next node. A command keeps the redirect as its
// error if that node is not yet known as a primary with slots, and so has no marker.
func (f *Confirmer) followRedirects(ctx context.Context, sent map[*redis.Client][]*command) map[*redis.Client][]*command {
	byAddress := map[string][]*command{}
	for _, commands := range sent {
		for _, c := range commands {
			if err := c.Err(); isRedirect(err) {
				address := redirectAddress(err.Error())
				byAddress[address] = append(byAddress[address], c)
			}
		}
	}
	if len(byAddress) == 0 {
		return nil
	}
	nodes := f.topology.reloadMasters(ctx)
	next := map[*redis.Client][]*command{}
	for address, commands := range byAddress {
		node := nodes[address]
		if node == nil {
			continue
		}
		for _, c := range commands {
			c.asking = redis.HasErrorPrefix(c.Err(), "ASK ")
			c.build(ctx, f.program)
		}
		next[node] = commands
	}
	return next
}

// movedFrom returns the keys whose slots have left the cluster node p. Their acquires may
// be sent, because they are redirected and get the witness of their new node. A slot that
// is still migrating does not count: it may have lost locks with p.
func (f *Confirmer) movedFrom(p *primary, keys []string) map[string]bool {
	if f.topology.cluster == nil || len(keys) == 0 {
		return nil
	}
	moved := map[string]bool{}
	for i, c := range processForKeys(f.topology.background, p.to, "exists", keys) {
		moved[keys[i]] = redis.HasErrorPrefix(c.Err(), "MOVED ")
	}
	return moved
}

func isRedirect(err error) bool {
	return redis.HasErrorPrefix(err, "MOVED ") || redis.HasErrorPrefix(err, "ASK ")
}

// redirectAddress returns the address in a redirect, as go-redis names its nodes. Redis
// writes an IPv6 host without brackets.
func redirectAddress(redirect string) string {
	address := redirect[strings.LastIndexByte(redirect, ' ')+1:]
	colon := strings.LastIndexByte(address, ':')
	if colon < 0 {
		return address
	}
	return net.JoinHostPort(strings.Trim(address[:colon], "[]"), address[colon+1:])
}
