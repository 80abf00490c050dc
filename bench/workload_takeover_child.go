package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// CandidateArgs configure one process of a takeover workload.
type CandidateArgs struct {
	Peer, Addr string
	Names      int
	Through    takeover
	Poll       time.Duration // of redislock
}

// A candidate waits for one name, and holds it until it is canceled.
type candidate struct {
	cancel   context.CancelFunc
	holds    bool
	acquired time.Time
}

// candidates are a child's state in a takeover workload.
type candidates struct {
	through takeover

	mu     sync.Mutex
	byName []*candidate // nil if the process does not compete for that name
}

// OpenCandidates creates the child's client.
func (c *Child) OpenCandidates(args CandidateArgs, _ *struct{}) (err error) {
	open := openHoldfast
	if args.Peer == redislockPeer.name {
		open = redislockPolling(args.Poll)
	}
	c.candidates = &candidates{through: args.Through, byName: make([]*candidate, args.Names)}
	c.locker, err = open(args.Addr, lease)
	return err
}

// StandBy starts a candidate for each name that has none in this process, after a random
// delay of up to spread. It returns immediately.
func (c *Child) StandBy(spread time.Duration, _ *struct{}) error {
	all := c.candidates
	all.mu.Lock()
	defer all.mu.Unlock()
	for i, existing := range all.byName {
		if existing != nil {
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		one := &candidate{cancel: cancel}
		all.byName[i] = one
		changed := func(holds bool) {
			all.mu.Lock()
			defer all.mu.Unlock()
			if one.holds = holds; holds {
				one.acquired = time.Now()
			}
		}
		// A candidate that fails leaves its name to the others. The parent reports names
		// that stay without a holder.
		time.AfterFunc(rand.N(spread+1), func() { all.through.compete(ctx, c.locker, fmt.Sprint("partition:", i), changed) })
	}
	return nil
}

// compete waits for a name and holds it until ctx is done. It retries after a failure,
// and calls changed when it gains or loses the name.
func (t takeover) compete(ctx context.Context, l locker, name string, changed func(holds bool)) {
	own, ok := l.(*holdfastLocker)
	if !ok {
		peerLibrary{l, lease}.lead(ctx, name, changed)
		return
	}
	keep := func(ctx context.Context, hold holdfast.Hold) error {
		changed(true)
		select {
		case <-ctx.Done():
		case <-hold.Done():
		}
		changed(false)
		return nil
	}
	lock := own.client.RLock(name)
	if t == throughLead {
		_ = holdfast.Lead(ctx, lock, keep)
		return
	}
	for ; ctx.Err() == nil; time.Sleep(time.Second) { // as Lead does
		if hold, err := lock.Lock(ctx); err == nil {
			_ = keep(ctx, hold)
			_ = hold.Unlock(context.WithoutCancel(ctx)) // or the lease expires
		}
	}
}

// StepDown cancels the candidates that acquired their names before start. It keeps later
// ones, which have already taken over from a process that stepped down sooner.
func (c *Child) StepDown(start time.Time, _ *struct{}) error {
	c.candidates.mu.Lock()
	defer c.candidates.mu.Unlock()
	for i, one := range c.candidates.byName {
		if one != nil && one.holds && one.acquired.Before(start) {
			one.cancel()
			c.candidates.byName[i] = nil
		}
	}
	return nil
}

// NewHolds describes the current holds that were acquired since some time.
type NewHolds struct {
	Count int
	Last  time.Duration // from that time to the last acquisition
}

// HeldSince returns the holds that were acquired since start.
func (c *Child) HeldSince(start time.Time, held *NewHolds) error {
	c.candidates.mu.Lock()
	defer c.candidates.mu.Unlock()
	for _, one := range c.candidates.byName {
		if one != nil && one.holds && !one.acquired.Before(start) {
			*held = NewHolds{held.Count + 1, max(held.Last, one.acquired.Sub(start))}
		}
	}
	return nil
}
