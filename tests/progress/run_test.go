package progress

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A call is one request for the lock and its outcome. Times count from the start of the run.
type call struct {
	client, size int
	work         time.Duration
	waited       period        // from the call until its return
	unlocked     time.Duration // when Unlock was called
	err          error         // of the acquire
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
	calls   []*call // in the order of their arrival

	setupRequests int64
}

// play runs a scenario. It fails the test if a hold is lost.
func play(t *testing.T, s scenario, seed uint64) *run {
	r := &run{T: t, scenario: s}
	r.fleet = make([][]*holdfast.Client, s.clients)
	for range max(s.kind.servers, 1) {
		r.connect(redistest.Start(t))
	}
	r.measured, r.stalled = s.phases()
	if s.renewed {
		defer r.holdAnotherLock()()
	}
	r.setupRequests = r.requestCount()
	r.start = time.Now()
	for _, server := range r.servers {
		if s.stall > 0 {
			time.AfterFunc(r.stalled.from, func() { r.mustSucceed("Pause", server.Pause()) })
			time.AfterFunc(r.stalled.to, func() { r.mustSucceed("Resume", server.Resume()) })
		}
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	var callers sync.WaitGroup
	for end := r.measured[len(r.measured)-1].to; r.now() < end; {
		c := &call{
			client: rng.IntN(s.clients), size: 1 + rng.IntN(s.sizes),
			work: time.Duration(float64(s.hold) * (0.8 + 0.4*rng.Float64())),
		}
		r.calls = append(r.calls, c)
		callers.Go(func() { r.makeCall(c) })
		time.Sleep(time.Duration(rng.ExpFloat64() * float64(s.gap())))
	}
	callers.Wait()
	return r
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

// connect creates the clients of a server. Each loads its scripts and sends a first batch,
// for which it needs two extra round trips to test the hooks of its Redis client.
func (r *run) connect(server *redistest.Server) {
	r.servers = append(r.servers, server)
	server.SetRoundTrip(r.roundTrip)
	for i := range r.clients {
		rdb := redistest.NewClient(&redis.Options{Addr: server.Addr()})
		r.Cleanup(func() { _ = rdb.Close() })
		c := fixture.NewClient(r.T, rdb, holdfast.WithWatchdogTimeout(r.lease), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		var queries sync.WaitGroup
		for range 16 { // more than the client sends concurrently
			queries.Go(func() {
				_, err := c.RLock("orders").IsLocked(r.Context())
				r.mustSucceed("IsLocked", err)
			})
		}
		queries.Wait()
		r.fleet[i] = append(r.fleet[i], c)
	}
}

// holdAnotherLock acquires a lock whose renewals compete with the load and meet the stall.
func (r *run) holdAnotherLock() (unlock func()) {
	h, err := r.fleet[0][0].RLock("leader").Lock(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	return func() { r.mustSucceed("Unlock of a long hold", h.Unlock(r.Context())) }
}

// open returns the function that makes a call.
func (r *run) open(c *call) fixture.AcquireFunc {
	if r.kind.openGroup != nil {
		return r.kind.openGroup(r.fleet[c.client], c.size).Lock
	}
	return r.kind.open(r.fleet[c.client][0], r.holders*r.sizes, c.size)
}

func (r *run) makeCall(c *call) {
	ctx, options := r.Context(), []holdfast.AcquireOption{}
	if r.deadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.wait)
		defer cancel()
	} else {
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
	h, err := r.open(c)(ctx, options...)
	if c.waited.to, c.err = r.now(), err; err != nil {
		return
	}
	time.Sleep(c.work)
	if r.stalled.contains(r.now()) { // the work uses Redis too
		time.Sleep(r.stalled.to - r.now())
	}
	c.unlocked = r.now()
	err = h.Unlock(r.Context())
	// A quorum lock waits only briefly for its servers, so a stall can outlast its Unlock.
	if r.kind.name == "quorum" && r.stalled.contains(r.now()) && errors.Is(err, holdfast.ErrUnavailable) {
		return
	}
	r.mustSucceed("Unlock", err)
}
