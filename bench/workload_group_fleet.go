package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
)

// nestedPeer is holdfast with nested single locks in the place of a multi lock.
var nestedPeer = peer{name: "holdfast-nested", reference: true}

func isNested(p peer) bool { return p.name == nestedPeer.name }

// A groupCaller repeatedly locks Size random names, out of the Names that begin with
// number First. Each call yields one Turn per name. If it does not acquire them, Released
// is the time at which it returned.
type groupCaller struct {
	Client int           `json:"client"`
	First  int           `json:"first"`
	Names  int           `json:"names"`
	Size   int           `json:"size"`
	Fair   bool          `json:"fair"`
	Wait   time.Duration `json:"wait"`   // 0 means no limit
	Pause  time.Duration `json:"pause"`  // the mean time before a call
	Work   time.Duration `json:"work"`   // the mean length of a critical section
	Spread time.Duration `json:"spread"` // its largest deviation from the mean
}

// runGroupCallers measures one window. The last caller must have the last client. It
// returns no turns if the measurement is invalid.
func (b *bench) runGroupCallers(ctx context.Context, p peer, names int, callers []groupCaller, window time.Duration) ([]Turn, span, error) {
	args := FleetArgs{Addr: b.redis.Addr(), Clients: callers[len(callers)-1].Client + 1, CallersEach: 1, Names: names}
	f, err := b.openGroupFleet(ctx, p, args, callers)
	if err != nil {
		return nil, span{}, err
	}
	measured, _, _, err := observe(f, args.Addr, b.settings.Window/2, window)
	turns, failures := f.stop()
	if err := errors.Join(err, checkExclusion(turns, plainLock, measured.to)); err != nil {
		return nil, measured, errors.Join(err, failures)
	}
	return turns, measured, failures
}

func (b *bench) openGroupFleet(ctx context.Context, p peer, args FleetArgs, callers []groupCaller) (fleet, error) {
	if isRedisson(p) {
		f, err := b.openJVMFleet(ctx, args)
		return jvmGroupFleet{f, b.jvm, callers}, err
	}
	f, err := connectFleet(ctx, args, holdfastPeer.tuned)
	return groupFleet{f, callers, isNested(p)}, err
}

// A groupFleet runs groupCallers with holdfast.
type groupFleet struct {
	*localFleet
	all    []groupCaller
	nested bool
}

func (f groupFleet) start() error {
	f.turns, f.errs = make([][]Turn, len(f.all)), make([]error, len(f.all))
	for i, c := range f.all {
		f.callers.Go(func() { f.turns[i], f.errs[i] = f.contend(c, i) })
	}
	return nil
}

// contend takes turns until the fleet is stopped or a call fails. A timeout is no failure.
func (f groupFleet) contend(c groupCaller, caller int) (turns []Turn, _ error) {
	work, err := newWorkTimer()
	if err != nil {
		return nil, err
	}
	defer work.close()
	for f.ctx.Err() == nil && err == nil {
		time.Sleep(rand.N(2*c.Pause + 1))
		names := rand.Perm(c.Names)[:c.Size]
		slices.Sort(names)
		locks := f.locks(c, names)
		t := Turn{Caller: caller, Requested: time.Now().UnixNano()}
		var holds []holdfast.Hold
		switch holds, err = lockInOrder(f.ctx, locks, c.Wait); {
		case err == nil:
			t.Acquired = time.Now().UnixNano()
			err = work.wait(c.Work - c.Spread + rand.N(2*c.Spread+1))
		case f.ctx.Err() != nil, errors.Is(err, holdfast.ErrNotAcquired):
			err = nil
		}
		t.Released = time.Now().UnixNano()
		for _, h := range slices.Backward(holds) {
			err = errors.Join(err, h.Unlock(context.WithoutCancel(f.ctx)))
		}
		for _, name := range names {
			t.Name = c.First + name
			turns = append(turns, t)
		}
	}
	return turns, err
}

// locks returns what a call acquires: one multi lock, or each of its members.
func (f groupFleet) locks(c groupCaller, names []int) (locks []holdfast.Lock) {
	client := f.clients[c.Client].(*holdfastLocker).client
	for _, n := range names {
		if name := contendedName(c.First + n); c.Fair {
			locks = append(locks, client.FairLock(name))
		} else {
			locks = append(locks, client.RLock(name))
		}
	}
	if f.nested || len(locks) == 1 {
		return locks
	}
	return []holdfast.Lock{client.MultiLock(locks...)}
}

// lockInOrder acquires the locks within one wait, or without a limit if that is 0. After
// an error, it also returns the holds so far.
func lockInOrder(ctx context.Context, locks []holdfast.Lock, wait time.Duration) (holds []holdfast.Hold, _ error) {
	deadline := time.Now().Add(wait)
	for _, l := range locks {
		var opts []holdfast.AcquireOption
		if wait > 0 {
			opts = append(opts, holdfast.WithWait(max(0, time.Until(deadline))))
		}
		h, err := l.Lock(ctx, opts...)
		if err != nil {
			return holds, err
		}
		holds = append(holds, h)
	}
	return holds, nil
}

// A jvmGroupFleet is the counterpart of groupFleet in the JVM.
type jvmGroupFleet struct {
	fleet
	jvm *jvm
	all []groupCaller
}

func (f jvmGroupFleet) start() error {
	_, err := f.jvm.call(map[string]any{"op": "startGroupCallers", "groupCallers": f.all})
	return err
}
