package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file decides which replies a client must not trust. It reads the confirmation of a
// client with WithReplicaAcks or WithRecoveryDelay.

// recoveryMarker is the prefix of the keys that the witness writes.
const recoveryMarker = "holdfast_recovery"

// A confirmation is what the witness, WAIT or the check of a pipeline report about the
// commands before them.
type confirmation struct {
	witnessed bool
	untrusted string        // why no successful reply may be trusted
	delayLeft time.Duration // the remaining recovery delay; it blocks new owners

	checkLost string // why the check for a grace period has no reply
	graceEnd  int64  // the earliest end of the current grace period, or 0
	epoch     string // the name of its epoch
}

// confirmationOf reads the confirmation from the replies to a pipeline.
func (o *observer) confirmationOf(err error, cmds ...redis.Cmder) (v confirmation) {
	at := slices.IndexFunc(cmds, isWitness)
	if at < 0 {
		return v
	}
	v.witnessed = true
	r, ok := decodeWitness(replyOf(cmds[at]))
	switch {
	case !ok:
		v.untrusted = fmt.Sprint("witness: ", cmp.Or(cmds[at].Err(), err))
	case o.delay > 0:
		v.delayLeft = max(0, o.delay-max(r.age, 0))
	}
	if o.acks == 0 || v.untrusted != "" || len(cmds) == 1 { // a preflight is sent alone
		return v
	}
	if at+1 == len(cmds) || cmds[at+1].Name() != "wait" {
		v.untrusted = "no WAIT"
	} else if n, _ := replyOf(cmds[at+1]).(int64); n < int64(o.acks) {
		v.untrusted = fmt.Sprintf("WAIT: %d, %v", n, cmds[at+1].Err())
	}
	return v
}

func isWitness(cmd redis.Cmder) bool {
	return cmd.Name() == "eval" && isWitnessEval(commandWords(cmd))
}

// replyOf returns a command's reply, or nil if none was read.
func replyOf(cmd redis.Cmder) any {
	if c, ok := cmd.(interface{ Val() any }); ok {
		return c.Val()
	}
	return nil
}

// recordPause records a confirmation after which the client pauses.
func (o *observer) recordPause(v confirmation, call int64) {
	if v.untrusted != "" || v.delayLeft > 0 {
		o.recorder.add(event{Kind: kindPause, Call: call, Worker: o.worker, Err: v.untrusted, Value: int64(v.delayLeft)})
	}
}

// markUntrusted marks a successful acquire or renewal that the client must not trust.
func (o *observer) markUntrusted(op *event, v confirmation) {
	// A renewal for 1 ms only queries whether the owner still holds the lock.
	isQuery := op.Lease == ms || strings.HasSuffix(op.Lock, ":holdfast_probe")
	if !op.setsLease() || isQuery || len(op.Reply) == 0 || op.Reply[0] != 1 {
		return
	}
	// The arguments of a fair lock's acquire do not show the count, and no workload
	// reenters one.
	grants := !strings.HasSuffix(op.Verb, ".renew") && op.Count == 0
	switch {
	case grants && v.checkLost != "":
		op.Untrusted = v.checkLost
	case grants && v.graceEnd != 0 && v.untrusted == "":
		op.Untrusted, op.GraceEnd, op.What = "grace period", v.graceEnd, v.epoch
	case o.acks == 0 && (o.delay == 0 || !grants):
	case !v.witnessed:
		op.Untrusted = "no witness"
	case v.untrusted != "":
		op.Untrusted = v.untrusted
	case grants && v.delayLeft > 0:
		op.Untrusted = "recovery delay"
	}
}

// mayBeTrustedAt reports whether a client may rely on a successful reply at the given time.
// A grace period that ends before the client has processed the reply does not affect it.
func (e event) mayBeTrustedAt(at int64) bool {
	return e.Untrusted == "" || e.GraceEnd != 0 && e.GraceEnd <= at
}

// setsLease reports whether an operation starts or extends a trust window if it succeeds.
func (e event) setsLease() bool {
	return strings.HasSuffix(e.Verb, ".acquire") || strings.HasSuffix(e.Verb, ".renew") || e.Verb == "rlock.take_up"
}
