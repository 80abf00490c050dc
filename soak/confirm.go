package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// This file has the workloads of the failover rounds, and what the observer and the checks
// must know of WithReplicaAcks and WithRecoveryDelay.

// failoverTimeout replaces readTimeout in a failover round, and WAIT gets half of it. With
// so many servers on a busy machine, a shorter one leaves time for nothing but dialing.
const failoverTimeout = time.Second

// marker is the prefix of the permanent keys that the witness writes.
const marker = "holdfast_recovery"

// extend holds a lock with the longest fixed lease that the recovery delay allows. Such a
// hold does not notice a data loss, so it overlaps for as long as is possible. After a
// failed Extend it asks for less, which needs no write if Redis executed the first.
func extend(g *goroutine) {
	w := g.worker
	name, lease := fmt.Sprintf("extend:%d", g.index), w.config.Watchdog
	h := g.acquire(name, lease, false, func() (holdfast.Hold, error) {
		return w.client.RLock(name).Lock(w.ctx, holdfast.WithLease(lease))
	})
	if h == nil {
		return
	}
	h.enter()
	extendBy := func(d time.Duration) bool {
		ctx, cancel := context.WithTimeout(w.ctx, readTimeout)
		defer cancel()
		return h.hold.Extend(ctx, d) == nil
	}
	rest := g.between(0, lease)
	for n := g.rng.IntN(4); n > 0 && h.held() && !w.over(); n-- {
		h.work(g.between(lease/4, lease/2))
		if !extendBy(lease) {
			_ = extendBy(lease*7/8) || extendBy(lease*3/4)
			n, rest = 0, lease
		}
	}
	h.work(rest)
	h.release()
}

// redStay holds a quorum lock for the whole of the longest fixed lease.
func redStay(g *goroutine) {
	name, lease := fmt.Sprintf("red:stay%d", g.index), g.worker.config.Watchdog
	g.inside(g.acquire(name, lease, true, func() (holdfast.Hold, error) {
		return g.quorum(name).Lock(g.worker.ctx, holdfast.WithLease(lease))
	}), lease)
}

// permits sets the semaphores up again after a server has lost them.
func permits(g *goroutine) {
	for _, s := range g.worker.semaphores() {
		ctx, cancel := context.WithTimeout(g.worker.ctx, time.Second)
		_, _ = s.TrySetPermits(ctx, seatsOfEach)
		cancel()
	}
	g.pause(300 * time.Millisecond)
}

// A verdict is what the witness and WAIT of a pipeline say about the commands before them.
type verdict struct {
	witnessed bool
	doubt     string        // why no yes counts
	left      time.Duration // of the recovery delay, during which no new owner counts
}

// verdictOf reads the verdict out of commands that were sent together and have returned.
func (o *observer) verdictOf(err error, cmds ...redis.Cmder) (v verdict) {
	at := slices.IndexFunc(cmds, isWitness)
	if at < 0 {
		return v
	}
	v.witnessed = true
	reply, _ := answer(replyOf(cmds[at])) // the server's time, and the marker's age or -1
	switch {
	case len(reply) != 2:
		v.doubt = fmt.Sprint("witness: ", cmp.Or(cmds[at].Err(), err))
	case o.delay > 0:
		v.left = max(0, o.delay-time.Duration(max(reply[1], 0))*time.Millisecond)
	}
	if o.acks == 0 || v.doubt != "" || len(cmds) == 1 { // a preflight is sent alone
		return v
	}
	if at+1 == len(cmds) || cmds[at+1].Name() != "wait" {
		v.doubt = "no WAIT"
	} else if n, _ := replyOf(cmds[at+1]).(int64); n < int64(o.acks) {
		v.doubt = fmt.Sprintf("WAIT: %d, %v", n, cmds[at+1].Err())
	}
	return v
}

func isWitness(cmd redis.Cmder) bool {
	args := cmd.Args()
	return len(args) == 6 && cmd.Name() == "eval" && strings.HasPrefix(fmt.Sprint(args[3]), marker)
}

// replyOf returns a command's reply, or nil if none was read.
func replyOf(cmd redis.Cmder) any {
	if c, ok := cmd.(interface{ Val() any }); ok {
		return c.Val()
	}
	return nil
}

// notePause records a verdict after which the client pauses.
func (o *observer) notePause(v verdict, call int64) {
	if v.doubt != "" || v.left > 0 {
		o.record.note(event{Kind: kindPause, Call: call, Worker: o.worker, Err: v.doubt, Value: int64(v.left)})
	}
}

// judge marks a yes that the client must not trust.
func (o *observer) judge(op *event, v verdict) {
	// A renewal for 1 ms only asks whether the owner still holds the lock.
	isQuery := op.Lease == ms || strings.HasSuffix(op.Lock, ":holdfast_probe")
	if !op.arms() || isQuery || len(op.Answer) == 0 || op.Answer[0] != 1 {
		return
	}
	// The arguments of a fair lock's acquire do not show the count, and no workload
	// reenters one.
	grants := !strings.HasSuffix(op.Verb, ".renew") && op.Count == 0
	switch {
	case o.acks == 0 && (o.delay == 0 || !grants):
	case !v.witnessed:
		op.Doubt = "no witness"
	case v.doubt != "":
		op.Doubt = v.doubt
	case grants && v.left > 0:
		op.Doubt = "recovery delay"
	}
}

// arms reports whether a yes to an operation starts or moves a trust window.
func (e event) arms() bool {
	return strings.HasSuffix(e.Verb, ".acquire") || strings.HasSuffix(e.Verb, ".renew") || e.Verb == "rlock.take_up"
}

// unconfirmed finds holds that were granted although every yes to their owner was in doubt.
func (a *analysis) unconfirmed() {
	for _, t := range a.holds {
		_, confirmed := a.windowOf(t.Owner, t.Time)
		if i := slices.IndexFunc(a.byOwner[t.Owner], func(op event) bool { return op.Doubt != "" }); i >= 0 && !confirmed && t.Owner != "" {
			a.blame(checkWindow, t.Lock, t.Time, "%s was granted without confirmation: %s", t.Hold, a.byOwner[t.Owner][i].Doubt)
		}
	}
}

// forgotten reports whether a data loss explains that a hold was lost early.
func (a *analysis) forgotten(t *tenure) bool {
	return a.Failover && slices.ContainsFunc(a.faults, func(f event) bool {
		return losesData(f.What) && f.Call < t.lost && t.lost < f.Time+int64(a.Watchdog)
	})
}

// pauses returns the times in which the options explain a stall: of everybody, while a
// client has reason to pause, and of a lock whose operation is to be rolled back or retried.
func (a *analysis) pauses() (everybody []span, ofLock map[string][]span) {
	ofLock = map[string][]span{}
	for _, e := range a.events {
		switch {
		case e.Kind == kindPause:
			everybody = append(everybody, span{e.Call, e.Time + e.Value + int64(tailPause)})
		case e.Kind == kindOp && (e.Unknown || e.Err != "" && e.Err != "taken back" && !goesOutAgain(e.Err)):
			ofLock[e.Lock] = append(ofLock[e.Lock], span{e.Call, e.Time + int64(tailPause)})
		}
	}
	everybody = merged(everybody)
	for lock := range a.ops {
		if strings.HasPrefix(lock, "fair") { // the removal of a waiter may have been lost
			for _, s := range merged(slices.Concat(everybody, ofLock[lock])) {
				ofLock[lock] = append(ofLock[lock], span{s.from, s.to + int64(waiterLease)})
			}
		}
	}
	return everybody, ofLock
}

// recoveries counts the data losses, and those after which a lock was granted before the
// next one began.
func (a *analysis) recoveries() {
	losses := slices.DeleteFunc(slices.Clone(a.faults), func(f event) bool { return !losesData(f.What) })
	for i, f := range losses {
		next := a.stop
		if i+1 < len(losses) {
			next = losses[i+1].Call
		}
		a.figures.DataLosses++
		first, _ := slices.BinarySearchFunc(a.holds, f.Time, func(t *tenure, at int64) int { return cmp.Compare(t.Time, at) })
		if first < len(a.holds) && a.holds[first].Time < next {
			a.figures.Resumed++
		}
	}
}
