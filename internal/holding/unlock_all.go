package holding

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// aMoment is how long a server that does not answer is waited for where it can be done without.
const aMoment = 500 * time.Millisecond

// UnlockAll releases the holds of several locks, those that go together in one call. It
// returns an error for each, nil or not, once enough of them are released, or nothing
// more can be expected within Unlock's limit. Once the least number of them is released, it waits for the
// others only for a moment. The rest is released in the background. If none can be spared, what is not
// answered is sent again until the limit.
//
// Nobody waits for somebody else: those whose owners are free go out at once, those with a
// re-entry in flight when that is over, and each is sent again by itself if it has to be. An
// owner that has holds left is free as soon as its release is answered, whatever the others do.
func UnlockAll(ctx context.Context, holds []*Hold, least, enough int) []error {
	a := releaseAll(newPatience(ctx), holds, least, enough, false)
	errs := make([]error, len(holds))
	for i := range a.members {
		m := &a.members[i]
		errs[i] = m.h.MemberError(backend.PublicError(m.err))
	}
	return errs
}

// GiveBack releases holds that were acquired in vain, and waits for the answers: who
// asks again would find what is still there of its own. It waits no longer than wait, nor
// than for a moment; the rest is done in the background.
func ReleaseUnused(wait context.Context, holds []*Hold) {
	releaseAll(unlockDeadline{ctx: wait, until: time.Now().Add(aMoment)}, holds, len(holds), len(holds), true)
}

// A releasing is one UnlockAll on its way. One goroutine runs it; what others wait for, they
// report, and it is woken when that may be enough.
type releasing struct {
	p       unlockDeadline
	patient bool // what is not answered is sent again, for as long as there is time
	last    bool // nothing is sent any more
	least   int  // so many have to be released
	enough  int  // for more than so many it does not wait at all
	members []member
	results results

	settled, released int

	limited context.Context // of others; nil: there are none
	cancel  context.CancelFunc
	others  sync.WaitGroup // goroutines that wait for an owner, or send again
}

// A member is one of several holds on its way out.
type member struct {
	release
	begun   bool // its owner is reserved
	again   bool // further copies of its release are sent
	settled bool
	err     error
}

// A result is what has come of one step of a member.
type result struct {
	m    *member
	step step
	err  error
}

type step uint8

const (
	begun    step = iota // its owner is reserved for it, unless there is an error
	answered             // its release has come back
	again                // so have the copies that were sent after it
)

// results are those that were not looked at yet.
type results struct {
	wake chan struct{} // capacity 1

	mu       sync.Mutex
	queue    []result
	out      int // releases that were not answered yet
	released int // those whose answers say so
}

// take empties it.
func (r *results) take() []result {
	r.mu.Lock()
	defer r.mu.Unlock()
	queue := r.queue
	r.queue = nil
	return queue
}

// releaseAll releases holds, and waits within the patience until enough of them are. vain: they were acquired in vain.
func releaseAll(p unlockDeadline, holds []*Hold, least, enough int, vain bool) *releasing {
	a := &releasing{
		p: p, patient: least >= len(holds), least: least, enough: enough,
		members: make([]member, len(holds)),
		results: results{wake: make(chan struct{}, 1), queue: make([]result, 0, len(holds))},
	}
	moment := time.Now().Add(aMoment)
	a.start(holds, vain)
	a.wait(moment)
	a.end()
	return a
}

// start sends those that can go at once.
func (a *releasing) start(holds []*Hold, vain bool) {
	ready := make([]*member, 0, len(holds))
	var needed time.Time // until when the answers are of use
	var busy map[*member]<-chan struct{}
	for i, h := range holds {
		m := &a.members[i]
		m.h, m.vain = h, vain
		free, err := m.begin()
		if m.inside {
			needed = a.p.until
		} else {
			needed = later(needed, m.kept)
		}
		switch {
		case err != nil:
			a.settle(m, err)
		case free != nil:
			if busy == nil {
				busy = map[*member]<-chan struct{}{}
			}
			busy[m] = free
		default:
			ready = append(ready, m)
		}
	}
	a.p.atMost(needed)
	for m, free := range busy {
		ctx := a.within()
		a.others.Go(func() { a.report(result{m, begun, m.await(ctx, free)}) }) // ends with the limit, or with end
	}
	a.send(ready)
}

// within is a context for others, which ends with the limit, or with end.
func (a *releasing) within() context.Context {
	if a.limited == nil {
		a.limited, a.cancel = a.p.limited()
	}
	return a.limited
}

// await begins once the owner is free.
func (m *member) await(ctx context.Context, free <-chan struct{}) (err error) {
	for err == nil && free != nil {
		select {
		case <-free:
			free, err = m.begin()
		case <-ctx.Done():
			return backend.ErrNoReply
		}
	}
	return err
}

// send sends releases, in one call those that go together.
func (a *releasing) send(ready []*member) {
	a.results.mu.Lock()
	a.results.out += len(ready)
	a.results.mu.Unlock()
	for len(ready) > 0 {
		batch, rest := together(ready, (*Owner).server)
		ready = rest
		ops := make([]script.Op, 0, 8) // mostly on the stack
		for i, m := range batch {
			m.begun = true
			ops, m.share = append(ops, m.op()), i
		}
		call := batch[0].h.owner.Sender.Start(ops...)
		for _, m := range batch {
			m.call = call
		}
		call.OnDone(func(*script.Call) {
			for _, m := range batch {
				a.report(result{m: m, step: answered})
			}
		})
	}
}

// report adds a result. It wakes the one who waits only if this one can complete the call: with one caller a wake-up
// costs as much as all else. The owner of a member that has holds left is always freed at once, as others may wait for it.
func (a *releasing) report(r result) {
	n := &a.results
	n.mu.Lock()
	n.queue = append(n.queue, r)
	enough := true
	if r.step == answered {
		n.out--
		if v, err := r.m.call.Replies[r.m.share].Ints(1); err == nil && v[0] != StatusNotHeld && r.m.after == 0 {
			n.released++
			enough = n.released >= min(a.least, a.enough) || n.out == 0
		}
	}
	n.mu.Unlock()
	if enough {
		select {
		case n.wake <- struct{}{}:
		default:
		}
	}
}

// together splits off those that can go in one call with the first; ready is used up. It asks for each one's server
// once: a cluster's slots may move between two questions.
func together(ready []*member, server func(*Owner) string) (batch, rest []*member) {
	first := ready[0].h.owner
	place := server(first)
	batch = ready[:1]
	for _, m := range ready[1:] {
		if o := m.h.owner; o.Backend == first.Backend && server(o) == place {
			batch = append(batch, m)
		} else {
			rest = append(rest, m)
		}
	}
	return batch, rest
}

// server names the server that has the owner's lock, as far as that is known.
func (o *Owner) server() string { return o.Sender.ServerOf(o.Key) }

// wait waits until enough are released, nothing is expected any more, or the limit; and for what can be spared
// only until that moment.
func (a *releasing) wait(moment time.Time) {
	for a.released < a.enough && a.settled < len(a.members) {
		now := time.Now()
		brief := !now.Before(moment)
		if brief && a.look() { // also at those for which nobody was woken
			continue
		}
		if brief && a.released >= a.least || !now.Before(a.p.until) || a.p.ctx.Err() != nil {
			return
		}
		if !now.Before(moment.Add(backend.ResendDelay - aMoment)) {
			a.insist()
		}
		limit := a.p.until
		if !brief && moment.Before(limit) {
			limit = moment
		}
		tick, stop := a.members[0].h.owner.TickUntil(limit)
		select {
		case <-a.results.wake:
			a.look()
		case <-tick:
		case <-a.p.ctx.Done():
		}
		stop()
	}
}

// insist sends again what has not been answered: its connection may be dead.
func (a *releasing) insist() {
	for i := range a.members {
		if m := &a.members[i]; m.call != nil && !m.settled && !m.again && !backend.IsDone(m.call) {
			a.sendAgain(m)
		}
	}
}

// sendAgain goes on with a release that was not answered: for a moment only, if the caller has no patience with it.
func (a *releasing) sendAgain(m *member) {
	m.again = true
	p := &unlockDeadline{ctx: a.within(), until: a.p.until, waited: true}
	if moment := time.Now().Add(aMoment); !a.patient && moment.Before(p.until) {
		p.until = moment
	}
	a.others.Go(func() { // ends with the limit, or with end
		a.report(result{m, again, m.release.send(p, backend.Attempt{Call: m.call, Index: m.share})})
	})
}

// end stops those who still wait, takes what has come until then, and leaves the rest to
// the background.
func (a *releasing) end() {
	if a.limited != nil {
		a.cancel()
		a.others.Wait()
	}
	a.last = true
	a.look()
	for i := range a.members {
		m := &a.members[i]
		switch {
		case m.settled:
		case m.begun:
			a.settle(m, m.end(backend.ErrNoReply))
		default:
			a.settle(m, m.drop(Unlocked))
		}
	}
}

// look looks at the results, and tells whether there were any.
func (a *releasing) look() bool {
	queue := a.results.take()
	for _, r := range queue {
		switch m := r.m; {
		case m.settled: // by another copy
		case r.step == again:
			a.settle(m, m.end(r.err))
		case r.step == answered:
			a.answered(m)
		case errors.Is(r.err, locking.ErrLost):
			a.settle(m, r.err)
		case r.err == nil && a.last:
			m.begun = true // too late to send anything and wait for it
		case r.err == nil:
			a.send([]*member{m})
		}
	}
	return len(queue) > 0
}

// answered reads the answer to a release. Without a good one it is sent again, if the
// caller has the patience for it, or if it takes one more question to know what it means.
func (a *releasing) answered(m *member) {
	answer := m.call.Replies[m.share]
	class := script.ClassOf(answer.Err)
	switch {
	case class == script.OK && !(isGone(answer) && m.again && !a.last):
		a.settle(m, m.end(m.read(answer, func() bool { return m.again })))
	case m.again && !a.last: // the copies that are on their way tell more
	case !a.last && (isOtherType(answer.Err) || class != script.Refused && (a.patient || backend.IsNoReply(answer.Err))):
		a.sendAgain(m)
	default:
		a.settle(m, m.end(answer.Err))
	}
}

// settle keeps what has become of a member at last.
func (a *releasing) settle(m *member, err error) {
	m.settled, m.err = true, err
	a.settled++
	if err == nil {
		a.released++
	}
}
