package engine

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/pubsub"
	"github.com/holdfast-go/holdfast/tracing"
	"github.com/holdfast-go/holdfast/watchdog"
)

// defaultWaiterLease is how long a waiter's place is kept without being renewed.
const defaultWaiterLease = 15 * time.Second

// An inQueue is one waiter's place in a queue in Redis. It is its owner's id that stands
// there, so the id stays the same from try to try, also after one whose outcome is
// unknown. While the caller waits, the watchdog renews the place as it renews holds,
// many in one call; a renewal never takes the lock, and never a place.
//
// No turn can be missed. The message is sent once, to the first one, so it has to
// be subscribed before a try says who is first: the confirmation is a wake-up, and a
// try follows it. A message that is lost later is made good by the next renewal,
// whose answer says whose turn it is.
//
// Every way out that does not have the lock leaves the queue, and gives back what a try
// without an answer may have got: one release does both (undo).
type fairWaiter struct {
	a     *acquisition
	queue FairQueueDriver
	o     *holding.Owner
	lease time.Duration
	entry watchdog.Entry
	sub   *pubsub.Subscription // to the owner's own channel; nil until it was told to wait
	news  chan struct{}        // capacity 1: look at what follows

	unknown []backend.Attempt // tries that may still be executed
	asked   bool              // a try may have reached Redis
	began   time.Time         // when it began to wait

	mu    sync.Mutex
	said  standing
	again bool // try now: it is our turn, the place is gone, or Redis refuses to renew it
	left  bool // nothing is renewed any more
}

// A standing is what Redis said about a place.
type standing struct {
	at    time.Time // when it was told
	until time.Time // try again then, if no message comes
	since int64     // the server's time, us
	mixed bool
}

func (a *acquisition) takePlace(q FairQueueDriver) *fairWaiter {
	lease := a.lock.waiterLease
	if lease == 0 {
		lease = defaultWaiterLease
	}
	o := a.lock.resource.NewOwner(a.lease)
	o.WaiterLease = lease
	return &fairWaiter{a: a, queue: q, o: o, lease: lease, news: make(chan struct{}, 1), began: time.Now()}
}

func (p *fairWaiter) op() (*holding.Owner, script.Op) {
	p.mu.Lock()
	p.again = false // what comes from here on may be newer than the answer
	p.mu.Unlock()
	return p.o, p.stand(false)
}

// reply takes note of an answer. If it is not the lock, the place is renewed from now on.
func (p *fairWaiter) reply(answer script.Reply, x backend.Result) (busyUntil time.Time, err error) {
	v, err := answer.Ints(standingInts)
	p.asked = p.asked || err == nil || len(x.Unconfirmed) > 0 || backend.ClassOf(err) == script.Unknown
	p.unknown = append(p.unknown, x.Unconfirmed...)
	if err == nil && v[6] == 1 {
		p.o.AcquireData = v[2:4]
		if v[0] != holding.StatusOK {
			p.a.span.Queued(v[3], v[4]) // under no mutex: a tracer may take its time
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil:
		p.again = true
	case v[0] != holding.StatusOK:
		busyUntil, p.a.odd = until(v[1]), v[1] == noTTL
		if v[3] == 1 && v[1] > 0 { // of others it is when they may come
			p.a.taken = busyUntil
		}
		p.hear(v, x.Sent)
	}
	return busyUntil, err
}

// discard needs to do nothing: leaving gives the lock back too.
func (p *fairWaiter) discard() {}

// await waits until it is time for a try. A place in a queue is not handed over.
func (p *fairWaiter) await() (*holding.Hold, error) {
	p.mu.Lock()
	waits := !p.said.at.IsZero()
	p.mu.Unlock()
	if !waits {
		return nil, nil
	}
	if p.sub == nil {
		p.a.ScheduleScan()
		p.sub = p.a.PubSub.Subscribe(p.queue.Channel(p.o.Key, p.o.ID))
		p.a.span.Event(tracing.EventSubscribe)
	}
	for {
		p.mu.Lock()
		until, again := p.said.until, p.again
		p.mu.Unlock()
		if again {
			return nil, nil
		}
		over, err := p.sleep(until)
		if over || err != nil {
			return nil, err
		}
	}
}

const standingInts = 7

func (p *fairWaiter) stand(renew bool) script.Op {
	p.mu.Lock()
	said := p.said
	p.mu.Unlock()
	return p.queue.AcquireOrEnqueue(p.o.Key, p.o.ID, p.a.lease, QueueEntry{
		Lease: p.lease, Since: said.since, Mixed: said.since == 0 || said.mixed, Renew: renew,
	}, p.a.PublishMode.Command())
}

// hear takes note of where the place stands, and when it is renewed next. Under p.mu.
func (p *fairWaiter) hear(v []int64, sent time.Time) {
	if p.left {
		return
	}
	retryAt := until(v[1])
	if sent.Before(p.said.at) && p.said.until.Before(retryAt) {
		// A renewal and an attempt overlapped, so this reply may be the older one. It
		// must not replace the TTL that the waiter has since learned as the head.
		retryAt = p.said.until
	}
	p.said = standing{at: time.Now(), until: retryAt, since: v[2], mixed: v[5] == 1}
	every := min(p.lease/3, backend.FallbackPollInterval)
	p.a.Watchdog.Put(&p.entry, p, watchdog.Schedule{
		RenewAt:  p.a.together(sent.Add(every), every/2),
		Retry:    min(max(every/10, 20*time.Millisecond), time.Second),
		Deadline: sent.Add(p.lease),
	})
}

// Lasting tells since when the caller waits.
func (p *fairWaiter) Activity() (l holding.Activity, ok bool) {
	return holding.Activity{Key: p.o.Key, Owner: p.o.ID, Since: p.began, Waits: true}, true
}

// Renewal is the watchdog's question: what to send now.
func (p *fairWaiter) Renewal() script.Op { return p.stand(true) }

// Renewed takes the answer to one renewal of the place. It tells the same as a try
// that has to wait, so who only waits has nothing to ask.
func (p *fairWaiter) Renewed(answer script.Reply, sent time.Time) {
	v, err := answer.Ints(standingInts)
	if err != nil && script.ClassOf(err) != script.Refused && !redis.HasErrorPrefix(err, "MOVED") {
		p.a.LogWaitFailure(p.o.Name, err)
		return // the watchdog sends another copy
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil, v[0] == holding.StatusNotHeld, v[1] == 0:
		p.again = true
	default:
		p.hear(v, sent)
	}
	p.rouse()
}

// Lapsed is called when the place may be gone.
func (p *fairWaiter) Lapsed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.again = true
	p.rouse()
}

func (p *fairWaiter) rouse() {
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// sleep waits until then; over is false if there is news of the place instead.
func (p *fairWaiter) sleep(until time.Time) (over bool, err error) {
	a := p.a
	timer := time.NewTimer(max(time.Until(until)+rand.N(backend.MinPollInterval), backend.MinPollInterval))
	defer timer.Stop()
	select {
	case <-p.sub.Wake():
		a.span.Event(tracing.EventWakeUp)
		if err := p.sub.Err(); err != nil {
			return true, fmt.Errorf("subscribe to the pub/sub channel: %w", err)
		}
	case <-p.news:
		return false, nil
	case <-timer.C:
	case <-a.until.Done():
		return true, a.waitError(p.known())
	case <-a.Closed:
		return true, locking.ErrClosed
	}
	return true, nil
}

// known tells whether Redis said not long ago that others are before us.
func (p *fairWaiter) known() (busy bool, refusal error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return backend.IsRecent(p.said.at), nil
}

// leave ends the waiting. Without a hold the owner is out of the queue as soon as Redis
// answers, and the next one is told. With one, what earlier tries may still bring about is
// undone once the lock is unlocked.
func (p *fairWaiter) leave(h *holding.Hold) {
	p.mu.Lock()
	p.left = true
	p.a.Watchdog.Remove(&p.entry)
	p.mu.Unlock()
	if p.sub != nil {
		p.sub.Close()
	}
	if len(p.unknown) > 0 {
		p.o.TrackUnconfirmed(p.unknown...)
	}
	if h == nil && p.asked && p.o.EndCause() == nil { // one that had the lock and has ended is released already
		p.o.StartRollback()
		p.a.trackCleanup(p.o)
	}
}

var _ watchdog.Lease = (*fairWaiter)(nil)
