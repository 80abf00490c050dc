package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// The read/write lock: the workload, and what the check "linear" has to know of it.

// writerMark is for how long readers yield to a waiting writer that has died. The mark of a
// queued writer lasts longer, but must be removed together with its entry.
const writerMark = 2 * time.Second

// readWrite reads, and writes one time in ten. A tenth of those who write goes over to reading. One in ten gives up soon.
func readWrite(g *goroutine) {
	name := fmt.Sprintf("readers:%d", g.rng.IntN(2))
	lock := g.worker.client.ReadWriteLock(name)
	if g.chance(0.9) {
		d := g.shape()
		if g.chance(0.005) {
			d = g.between(time.Second, g.worker.config.Watchdog+time.Second)
		}
		g.inside(g.oneSide(event{Lock: name, Reads: true}, g.worker.ctx, lock.ReadLock()), d)
	} else if w := g.oneSide(event{Lock: name}, g.worker.ctx, lock.WriteLock()); g.chance(0.1) {
		g.goOver(w, lock.ReadLock())
	} else {
		g.inside(w, g.shape())
	}
	g.pause(g.between(0, 5*time.Millisecond))
}

func (g *goroutine) oneSide(e event, ctx context.Context, lock holdfast.Lock) *guarded {
	patience := 20 * time.Second
	if e.Beside == "" && g.chance(0.1) {
		patience = g.between(time.Millisecond, 30*time.Millisecond)
	}
	if g.chance(0.3) {
		e.Lease, e.Own = int64(ownLease), true
	}
	return g.ask(e, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return lock.Lock(ctx, holdfast.WithLease(time.Duration(e.Lease)))
	})
}

// goOver reads beside a write. Then the write ends, and others may read too; or the read does, and the write goes on. Each time
// long enough for somebody to come who must not.
func (g *goroutine) goOver(w *guarded, lock holdfast.Lock) {
	if w == nil {
		return
	}
	var r *guarded
	if w.enter() {
		r = g.oneSide(event{Lock: w.lock, Reads: true, Beside: w.id}, w.hold.Context(g.worker.ctx), lock)
	}
	if r == nil {
		w.release()
		return
	}
	r.enter()
	first, last := w, r
	if g.chance(0.5) {
		first, last = r, w
	}
	first.release()
	last.work(g.between(5*time.Millisecond, 50*time.Millisecond))
	last.release()
}

// readers are those who read, in their order, each with the operation that set its lease: a text, because states are compared.
type readers string

// of is the operation that set a reader's lease.
func (r readers) of(owner string) (arm int, reads bool) {
	for one := range strings.FieldsSeq(string(r)) {
		if rest, mine := strings.CutPrefix(one, owner+"="); mine {
			arm, _ = strconv.Atoi(rest)
			return arm, true
		}
	}
	return 0, false
}

// with has a reader's lease set by arm.
func (r readers) with(owner string, arm int) readers {
	all := append(strings.Fields(string(r.without(owner))), fmt.Sprintf("%s=%d", owner, arm))
	slices.Sort(all)
	return readers(strings.Join(all, " "))
}

func (r readers) without(owner string) readers {
	all := slices.DeleteFunc(strings.Fields(string(r)), func(one string) bool { return strings.HasPrefix(one, owner+"=") })
	return readers(strings.Join(all, " "))
}

// has tells whether the operation's owner has the lock, on the side that it is about, and what set its lease.
func (s lockState) has(op lockOp) (arm int, mine bool) {
	if op.reads {
		return s.readers.of(op.owner)
	}
	return s.arm, s.owner == op.owner
}

// free tells whether an owner that is not there yet gets in.
func (s lockState) free(op lockOp) bool {
	if op.reads {
		return s.owner == "" || s.owner == op.beside
	}
	return s.owner == "" && s.readers == ""
}

// without is the state when the operation's owner has gone.
func (s lockState) without(op lockOp) lockState {
	if op.reads {
		s.readers = s.readers.without(op.owner)
		return s
	}
	return lockState{readers: s.readers}
}

// effectOfReader is effect for who reads. How often somebody reads is not looked at.
func effectOfReader(s lockState, op lockOp) (lockState, bool) {
	_, mine := s.has(op)
	switch {
	case op.verb == "acquire" && (mine || op.count == 0 && s.free(op)), op.verb == "renew" && mine:
		s.readers = s.readers.with(op.owner, op.arm)
	case op.verb == "release" && mine && op.count == 0:
		return s.without(op), true
	case op.verb == "release" && mine:
	default:
		return s, false
	}
	return s, true
}
