package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	criticalSection = time.Millisecond
	slowSection     = 10 * time.Millisecond // in contend/slow
	zipfExponent    = 1.1
)

// FleetArgs describe contending callers.
type FleetArgs struct {
	Peer, Addr  string
	Type        string // the name of a lockType
	Clients     int
	CallersEach int
	FirstCaller int           // callers are numbered across processes
	Names       int           // the callers draw from a Zipf distribution over this many
	Work        time.Duration // the length of a critical section

	// Composite is redKind or multiKind if Addr lists independent servers, separated by
	// commas. A lock then has a member on each.
	Composite string
}

// A fleet is a set of connected clients whose callers contend from start until stop.
// It runs in this process, in child processes or in the JVM.
type fleet interface {
	start() error
	// stop cancels the waiting callers, closes the clients and returns every turn.
	stop() ([]Turn, error)
}

func contendedName(n int) string { return fmt.Sprint("contended:", n) }

// A localFleet runs in this process.
type localFleet struct {
	args    FleetArgs
	clients []locker
	ctx     context.Context
	cancel  context.CancelFunc

	callers sync.WaitGroup
	turns   [][]Turn // by caller
	errs    []error  // by caller
}

func openLocalFleet(ctx context.Context, args FleetArgs) (fleet, error) {
	p, ok := peerNamed(args.Peer)
	if !ok {
		return nil, fmt.Errorf("unknown peer %q", args.Peer)
	}
	if args.Composite != "" {
		return connectFleet(ctx, args, func(addr string) (locker, error) { return openComposite(p, addr, args.Composite) })
	}
	return connectFleet(ctx, args, p.tuned)
}

// connectFleet creates each client with open, and connects it.
func connectFleet(ctx context.Context, args FleetArgs, open func(addr string) (locker, error)) (*localFleet, error) {
	c := &localFleet{args: args}
	c.ctx, c.cancel = context.WithCancel(ctx)
	for i := range args.Clients {
		l, err := open(args.Addr)
		if err == nil {
			c.clients = append(c.clients, l)
			err = connect(ctx, l, args.FirstCaller+i)
		}
		if err != nil {
			_, closeErr := c.stop()
			return nil, errors.Join(err, closeErr)
		}
	}
	return c, nil
}

// connect makes a client dial, with one uncontended pair.
func connect(ctx context.Context, l locker, client int) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	return pairOperation(l, client)(ctx)
}

func (c *localFleet) start() error {
	n := c.args.Clients * c.args.CallersEach
	c.turns, c.errs = make([][]Turn, n), make([]error, n)
	for i := range n {
		c.callers.Go(func() {
			c.turns[i], c.errs[i] = c.contend(c.clients[i/c.args.CallersEach], c.args.FirstCaller+i)
		})
	}
	return nil
}

// contend takes turns until the fleet is stopped or a call fails.
func (c *localFleet) contend(l locker, caller int) (turns []Turn, _ error) {
	typ := lockTypeNamed(c.args.Type)
	names := rand.NewZipf(rand.New(rand.NewPCG(rand.Uint64(), 0)), zipfExponent, 1, uint64(c.args.Names-1))
	work, err := newWorkTimer()
	if err != nil {
		return nil, err
	}
	defer work.close()
	for c.ctx.Err() == nil {
		t := Turn{Caller: caller, Name: int(names.Uint64())}
		m := typ.mutex(l, contendedName(t.Name), caller)
		t.Requested = time.Now().UnixNano()
		if err := m.Lock(c.ctx); err != nil {
			if c.ctx.Err() != nil {
				err = nil
			}
			return append(turns, t), err
		}
		t.Acquired = time.Now().UnixNano()
		err := work.wait(c.args.Work)
		t.Released = time.Now().UnixNano()
		turns = append(turns, t)
		if err := errors.Join(err, m.Unlock(context.WithoutCancel(c.ctx))); err != nil {
			return turns, err
		}
	}
	return turns, nil
}

func (c *localFleet) stop() ([]Turn, error) {
	c.cancel()
	c.callers.Wait()
	errs := make([]error, len(c.clients))
	var closing sync.WaitGroup
	for i, l := range c.clients {
		closing.Go(func() { errs[i] = l.Close() })
	}
	closing.Wait()
	return slices.Concat(c.turns...), firstOf(append(c.errs, errs...))
}

// firstOf reports the number of errors and the first, because hundreds may be alike.
func firstOf(errs []error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("%s failed, the first with: %w", count(len(errs), "call"), errs[0])
}

// A processFleet has one child process per client.
type processFleet []*child

func openProcessFleet(ctx context.Context, args FleetArgs) (fleet, error) {
	var children processFleet
	for i := range args.Clients {
		one := args
		one.Clients, one.FirstCaller = 1, i*args.CallersEach
		c, err := spawn(ctx)
		if err == nil {
			children = append(children, c)
			err = c.call("OpenFleet", one, &struct{}{})
		}
		if err != nil {
			for _, c := range children {
				c.stop()
			}
			return nil, err
		}
	}
	return children, nil
}

func (children processFleet) start() error {
	for _, c := range children {
		if err := c.call("StartFleet", struct{}{}, &struct{}{}); err != nil {
			return err
		}
	}
	return nil
}

func (children processFleet) stop() ([]Turn, error) {
	var (
		all  []Turn
		errs []error
	)
	for _, c := range children {
		var turns []Turn
		errs = append(errs, c.call("StopFleet", struct{}{}, &turns))
		all = append(all, turns...)
		c.stop()
	}
	return all, firstOf(errs)
}

// OpenFleet connects the child's share of a fleet.
func (c *Child) OpenFleet(args FleetArgs, _ *struct{}) (err error) {
	c.fleet, err = openLocalFleet(context.Background(), args)
	return err
}

// StartFleet starts its callers.
func (c *Child) StartFleet(struct{}, *struct{}) error { return c.fleet.start() }

// StopFleet stops them and returns their turns.
func (c *Child) StopFleet(_ struct{}, turns *[]Turn) (err error) {
	*turns, err = c.fleet.stop()
	return err
}
