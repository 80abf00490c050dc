package progress

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A call is one request for the lock and its outcome. Times count from the start of the run.
type call struct {
	at           time.Duration
	class        string
	client, size int
	names        []int     // in an application, instead of a size
	accounts     [2]string // in a service
	work         time.Duration
	cancelAfter  time.Duration // if the application's callers cancel

	abandoned bool          // its context ended during the work
	waited    period        // from the call until its return
	unlocked  time.Duration // when Unlock was called
	err       error         // of the acquire
}

// A run is the execution of a scenario.
type run struct {
	*testing.T
	scenario
	measured []period
	stalled  period

	servers []*redistest.Server
	fleet   [][]*holdfast.Client // by process and server
	start   time.Time
	started atomic.Bool    // start is set
	calls   []*call        // in the order of their arrival
	pending sync.WaitGroup // calls and faults

	setupRequests int64
}

// play runs a scenario. It fails the test if a hold is lost.
func play(t *testing.T, s scenario, seed uint64) *run {
	return playCalls(t, s, seed, s.drawCalls(seed))
}

// playCalls is play with given calls.
func playCalls(t *testing.T, s scenario, seed uint64, calls []*call) *run {
	r := &run{T: t, scenario: s, calls: calls}
	r.startServers(seed)
	r.measured, r.stalled = s.phases()
	if s.renewed && s.outage.length() == 0 {
		defer r.holdAnotherLock()()
	}
	r.setupRequests = r.requestCount()
	r.start = time.Now()
	r.started.Store(true)
	if s.isService() {
		r.limitCapacity()
	}
	r.scheduleFaults()
	if delays := newDice(*variant, 4); s.isPool() {
		r.feedWorkers(delays)
	} else {
		r.startCalls(delays)
	}
	r.pending.Wait()
	return r
}

// startCalls starts each call at the time of its arrival.
func (r *run) startCalls(delays dice) {
	for _, c := range r.calls {
		at := c.at
		if *variant != 0 {
			at += delays.pause(r.gap() / time.Duration(4*max(r.locks, 1)))
		}
		time.Sleep(at - r.now())
		r.pending.Go(func() { r.makeCall(c) })
	}
}

func (r *run) now() time.Duration { return time.Since(r.start) }

func (r *run) requestCount() (n int64) {
	for _, server := range r.servers {
		n += (&fixture.Env{T: r.T, Server: server}).RequestCount()
	}
	return n
}

func (r *run) mustSucceed(what string, err error) {
	if err != nil {
		r.Errorf("%s: got %v, want nil", what, err)
	}
}

// holdAnotherLock acquires a lock whose renewals compete with the load and meet the stall.
func (r *run) holdAnotherLock() (unlock func()) {
	h, err := r.fleet[0][0].RLock("shop:leader").Lock(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	return func() { r.mustSucceed("Unlock of a long hold", h.Unlock(r.Context())) }
}

// open returns the function that makes a call.
func (r *run) open(c *call) fixture.AcquireFunc {
	if r.nested && len(c.names) > 1 {
		return func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return r.lockNested(ctx, c)
		}
	}
	if r.isOrdinary() && r.members == 0 {
		return r.openAccount(r.fleet[c.client], r.names[c.names[0]], "", 2)
	}
	if r.isApplication() {
		return r.openNames(r.fleet[c.client], c.names).Lock
	}
	if r.isService() {
		return r.openAccount(r.fleet[c.client], c.accounts[0], c.accounts[1], c.size)
	}
	if r.kind.openGroup != nil {
		return r.kind.openGroup(r.fleet[c.client], c.size).Lock
	}
	return r.kind.open(r.fleet[c.client][0], r.holders*r.sizes, c.size)
}

func (r *run) makeCall(c *call) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var options []holdfast.AcquireOption
	switch {
	case r.cancels:
		defer time.AfterFunc(c.cancelAfter, cancel).Stop()
	case r.deadline:
		ctx, cancel = context.WithTimeout(ctx, r.wait)
		defer cancel()
	default:
		options = append(options, holdfast.WithWait(r.wait))
	}
	if !r.renewed {
		options = append(options, holdfast.WithLease(r.lease))
	}
	c.waited.from = r.now()
	if r.kind.limits {
		c.err = r.takePermit(ctx, c)
		c.work, c.waited.to = r.hold, r.now()
		return
	}
	if lockDelay != "" && (r.isApplication() || r.isOrdinary() && r.members > 0) && !r.nested {
		r.callDo(ctx, c, options)
		return
	}
	lockCtx, cancelLock := context.WithCancel(ctx)
	defer cancelLock()
	h, err := r.open(c)(lockCtx, options...)
	if c.waited.to, c.err = r.now(), err; err != nil {
		return
	}
	if r.cancelAt == afterLock {
		cancelLock()
	}
	r.doWork(ctx, c)
	c.unlocked = r.now()
	switch r.cancelAt {
	case beforeUnlock:
		cancel()
		r.unlock(h, c)
	case duringUnlock:
		r.pending.Go(func() { r.unlock(h, c) })
	default:
		r.unlock(h, c)
	}
}

// lockDelay makes the applications call Do, with the "default" lock delay or with one of "0".
// If it is empty, they call Lock and Unlock, which have none.
var lockDelay = os.Getenv("LOCK_DELAY")

func (r *run) callDo(ctx context.Context, c *call, options []holdfast.AcquireOption) {
	if lockDelay == "0" {
		options = append(options, holdfast.WithLockDelay(0))
	}
	started := false
	err := r.openNames(r.fleet[c.client], c.names).Do(ctx, func(context.Context) error {
		started, c.waited.to = true, r.now()
		r.doWork(ctx, c)
		if c.unlocked = r.now(); c.abandoned {
			return ctx.Err()
		}
		return nil
	}, options...)
	switch {
	case !started:
		c.waited.to, c.err = r.now(), err
	case errors.Is(err, holdfast.ErrLost):
		r.checkUnlock(err, c)
	}
}

func (r *run) unlock(h holdfast.Hold, c *call) {
	r.checkUnlock(h.Unlock(r.Context()), c)
}

func (r *run) checkUnlock(err error, c *call) {
	switch {
	case r.kind.isQuorum() && r.stalled.contains(r.now()) && errors.Is(err, holdfast.ErrUnavailable):
		// A quorum lock waits only briefly for its servers, so a stall can outlast its Unlock.
	case r.isService() && errors.Is(err, holdfast.ErrUnavailable):
		// So can the backlog of a saturated server.
	case r.outage.within(period{c.at, r.now()}).length() > 0:
		// The servers are down, or have lost the lock.
	default:
		r.mustSucceed("Unlock", err)
	}
}

func (r *run) doWork(ctx context.Context, c *call) {
	if !r.stopsWork {
		ctx = r.Context()
	}
	select {
	case <-ctx.Done():
		c.abandoned = true
	case <-time.After(c.work):
		if r.stalled.contains(r.now()) { // the work uses Redis too
			time.Sleep(r.stalled.to - r.now())
		}
	}
}
