package script

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file sends the check that follows each batch of acquires; grace.go says why. The check
// shares their round trip in one of three forms:
//
//   - It follows them within their script call, if they have only one. That needs no
//     pipeline, and so nothing has to be known about hooks first. A cluster does not allow it,
//     because the marker is in another slot.
//   - It is a script call of its own, in the same pipeline.
//   - It is a plain HGET in that pipeline, which saves Redis a script. If the pool changes
//     meanwhile, a witness has to follow, so that is only for a server nearby.
//
// A cluster client's first acquires, and those that are being redirected, are not pipelined (see
// pipeline.go). Their check follows in a second round trip, if they have granted anything.

// nearby is the longest round trip at which an occasional extra one does not matter.
const nearby = 5 * time.Millisecond

// A check is the argument of check.lua. It is chosen when go-redis writes it, because only then is
// it known whether the command has a new connection, which may lead to another server.
type check struct {
	confirmer *Confirmer
	server    *primary
	route     string    // the key by which its command is routed
	seen      *sighting // was current before the command had a connection; may be nil

	written atomic.Bool
	witness atomic.Pointer[Witness] // nil if only the marker was to be compared
}

// MarshalBinary returns the bytes that go-redis writes. A second write follows a redirect.
func (k *check) MarshalBinary() ([]byte, error) {
	if !k.written.Swap(true) && k.isSameServer() {
		return k.seen.comparison, nil
	}
	w := k.confirmer.newWitness(k.server, marksEpoch)
	w.route = k.route
	k.witness.Store(w)
	return []byte(w.request.String()), nil
}

// String returns the argument for hooks that print commands. No marker equals it, so a hook that
// sends it instead causes a separate witness.
func (k *check) String() string { return "=" }

// isSameServer reports whether a command that has its connection reaches the server of k.seen. A
// cluster node that has been replaced keeps its connections, but a new slot map avoids it.
func (k *check) isSameServer() bool {
	f, p := k.confirmer, k.server
	return k.seen != nil && k.seen.churn == f.churn(p) && (f.topology.nodes == nil || f.topology.routesTo(p.node, p.marker))
}

// MayNeedExtraTrip reports whether the client has yet to learn how an acquire can share its round
// trip with the check.
func (f *Confirmer) MayNeedExtraTrip() bool {
	t := f.topology
	return f.Grace > 0 && !f.sharingWorks.Load() && t.hooks.Load() == pipelinesUnchecked && t.hidesServers() == nil
}

// ExtraTrip returns how long the latest acquire had taken when its check required another round
// trip, or 0.
func (f *Confirmer) ExtraTrip() time.Duration { return time.Duration(f.extraTrip.Load()) }

// processChecked builds commands, and sends them with a check of p. It leaves a verdict on them
// unless they can be trusted.
func (f *Confirmer) processChecked(ctx context.Context, p *primary, commands []*command, isNearby func() bool) {
	seen := f.current(p)
	if seen == nil {
		p.witnessing.Add(1)
		defer p.witnessing.Add(-1)
	}
	var v verdict
	c, refused := commands[0], false
	shares := f.mayShareCall(commands)
	if shares {
		v, refused = f.processInOneCall(ctx, &check{confirmer: f, server: p, route: c.items[0].key(), seen: seen}, c)
	}
	if !shares || refused {
		buildAll(ctx, f.program, commands)
		k := &check{confirmer: f, server: p, route: p.marker, seen: seen}
		// A pipeline would bypass a hook that has just refused the single command.
		v = f.processWithSeparateCheck(ctx, k, commands, !refused, seen != nil && !f.readsFail.Load() && isNearby())
	}
	if refused && wasExecuted(c) { // so the marker was the reason
		f.sharingFails.Store(true)
	}
	if v != (verdict{}) {
		shared := v
		for _, c := range commands {
			c.verdict = &shared
		}
	} else if f.topology.nodes != nil {
		f.judgeRedirected(ctx, p, commands)
	}
}

// mayShareCall reports whether the check of commands goes into their script call. It does not for a
// duplicate, in case a proxy has closed the connection because of the marker.
func (f *Confirmer) mayShareCall(commands []*command) bool {
	c := commands[0]
	return len(commands) == 1 && !c.isRestore && f.topology.nodes == nil && !f.sharingFails.Load() && !c.items[0].call.verify
}

// processInOneCall sends c together with k, and returns the verdict. refused means that nothing was
// executed, perhaps because an ACL, a proxy or a hook does not accept both keys in one call.
func (f *Confirmer) processInOneCall(ctx context.Context, k *check, c *command) (v verdict, refused bool) {
	c.buildScript(ctx, f.program, k)
	process(ctx, k.server.to, c)
	switch err := c.Err(); {
	case wasExecuted(c):
		if !f.sharingWorks.Load() {
			f.sharingWorks.Store(true)
		}
		reply, found := c.cutCheckReply()
		if !found && k.witness.Load() != nil { // a hook has changed the keys by which it is recognized
			f.sharingFails.Store(true)
		}
		return f.judgeCheck(ctx, k, reply, []*command{c}), false
	case IsPermissionDenied(err), isReply(err) && containsAny(err, crossSlotReplies):
		refused = true // even if a hook has sent a copy, so that c looks unwritten
	case c.last.written.Load() == 0:
		refused = c.wasRefusedByHook() && !f.sharingWorks.Load()
	case errors.Is(err, redis.Nil), !isReply(err), redis.IsAuthError(err), isUnauthenticated(err):
	case IsUnrecognized(interpret(err)): // a proxy may have its own words, but they prove nothing
		f.sharingFails.Store(true)
		c.SetErr(errReplyLost) // the caller sends a duplicate
	default:
		refused = ClassOf(err) == Refused
	}
	if refused {
		f.extraTrip.Store(int64(time.Since(c.items[0].call.Sent)))
		c.reset()
	}
	return v, refused
}

// cutCheckReply removes the reply to a check from that of the call which it has shared, and returns
// it. dispatch.lua describes the format.
func (c *command) cutCheckReply() (_ Reply, found bool) {
	if values, _ := c.Val().([]any); len(values) == 3 && values[0] == "checked" {
		c.SetVal(values[1])
		return parseReply(values[2]), true
	}
	return parseReply(int64(0)), false
}

// processWithSeparateCheck sends commands, and then k as a command of its own, which is an HGET if
// plain is set. It returns the verdict.
func (f *Confirmer) processWithSeparateCheck(ctx context.Context, k *check, commands []*command, mayPipeline, plain bool) verdict {
	t, p := f.topology, k.server
	c := &command{isCheck: true}
	if plain {
		c.last.value = "epoch"
		c.Cmd = redis.NewCmd(ctx, "hget", p.marker, &c.last)
	} else {
		c.items = []item{{op: &Op{Script: checkScript, Keys: []string{p.marker}, Args: []any{k}}}}
		c.build(ctx, f.program)
	}
	if all := append(commands, c); mayPipeline && t.pipelines(all) {
		t.processAll(ctx, p.to, all)
		all[len(commands)] = nil // the worker reuses the array
	} else {
		t.processAll(ctx, p.to, commands)
		if !slices.ContainsFunc(commands, hasGranted) {
			return verdict{}
		}
		first := commands[0].items[0]
		f.extraTrip.Store(int64(time.Since(first.call.Sent)))
		process(ctx, p.to, c)
		t.checkHooksInBackground(first.key())
	}
	switch {
	case wasExecuted(c) && !plain:
		return f.judgeCheck(ctx, k, parseReply(c.Val()), commands)
	case ConnectionLost(c.Err()), !plain && IsPermissionDenied(c.Err()):
		return f.judge(p, slices.ContainsFunc(commands, wasExecuted), reading{}, refusal{}, c.Err())
	}
	isSameServer := plain && !c.last.rewritten.Load() && k.isSameServer()
	if value, _ := c.Val().(string); isSameServer && value == k.seen.value {
		return k.unchanged()
	}
	v, epoch := f.judgeAfterWitness(ctx, p, commands)
	if isSameServer && epoch == k.seen.value && ClassOf(c.Err()) != NotExecuted {
		f.readsFail.Store(true)
	}
	return v
}

// unchanged returns the verdict after a check has found the server and the marker of k.seen.
func (k *check) unchanged() verdict {
	k.server.checked.Store(sinceEpoch(time.Now()))
	return verdict{refusal: k.server.refusalAfter(k.seen)}
}

// judgeCheck returns the verdict on commands, given the reply to check.lua.
func (f *Confirmer) judgeCheck(ctx context.Context, k *check, reply Reply, commands []*command) verdict {
	w := k.witness.Load()
	isShort := len(reply.Values) == 2
	switch {
	case w != nil && !isShort:
		r, refused, err := w.recordAfterDoubt(ctx, reply)
		return f.judge(k.server, slices.ContainsFunc(commands, wasExecuted), r, refused, err)
	case w == nil && k.written.Load() && isShort && reply.Values[1] == int64(0):
		return k.unchanged()
	}
	v, _ := f.judgeAfterWitness(ctx, k.server, commands)
	return v
}

// judgeAfterWitness follows a check that has proved nothing. It sends a witness, and returns the
// verdict and the marker's value. That would needlessly delay the replies to commands that have
// granted nothing.
func (f *Confirmer) judgeAfterWitness(ctx context.Context, p *primary, commands []*command) (v verdict, epoch string) {
	if !slices.ContainsFunc(commands, hasGranted) {
		return v, ""
	}
	r, refused, err := f.sendWitness(ctx, p)
	return f.judge(p, true, r, refused, err), r.epoch
}

func wasExecuted(c *command) bool { return isComplete(c.Val()) }

// hasGranted reports whether c has acquired a lock that the server may refuse.
func hasGranted(c *command) bool {
	if !wasExecuted(c) {
		return false
	}
	c.storeReplies()
	return slices.ContainsFunc(c.items, func(it item) bool { return it.op.Heeds != 0 && !isNegative(it) })
}

// judge returns the verdict after a witness, given the results of Witness.record. executed is
// whether Redis executed any command before it. If so, an error reply concerns only the
// witness, and the commands are trusted as they would be without a grace period.
func (f *Confirmer) judge(p *primary, executed bool, r reading, refused refusal, err error) verdict {
	switch class := ClassOf(err); {
	case err == nil && r.epoch != "":
		return verdict{refusal: refused}
	case err != nil && !executed:
	case isUnreachable(err):
		// A proxy may be waiting for another server, on which the locks must not depend.
		if f.topology.nodes == nil {
			_ = Recovered(f.topology.DetectMode)
		}
		return verdict{err: errReplyLost}
	case class != NotExecuted, f.topology.nodes == nil && redis.HasErrorPrefix(err, "MOVED"):
		f.doWithoutMarker(p)
	default:
		f.mayHaveMoved.Store(true)
	}
	return verdict{}
}

// isUnreachable reports whether a command failed for lack of a working connection.
func isUnreachable(err error) bool {
	return ConnectionLost(err) || ClassOf(err) == NotExecuted && !isReply(err)
}
