package main

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
)

// An arrival is one call of an overload workload.
type arrival struct {
	At     time.Duration `json:"at"` // since the start of the fleet
	Client int           `json:"client"`
}

// drawArrivals returns the calls of consecutive periods in time order, and always the
// same ones. They are a Poisson process conditioned on each period having its expected
// number of calls, because chance would change a low load by a tenth or more.
func drawArrivals(perSecond float64, periods ...time.Duration) (arrivals []arrival) {
	random := rand.New(rand.NewPCG(1, 0))
	var start time.Duration
	for _, period := range periods {
		offsets := make([]int64, int(math.Round(perSecond*period.Seconds())))
		for i := range offsets {
			offsets[i] = random.Int64N(int64(period))
		}
		slices.Sort(offsets)
		for _, offset := range offsets {
			arrivals = append(arrivals, arrival{start + time.Duration(offset), random.IntN(overloadClients)})
		}
		start += period
	}
	return arrivals
}

// An arrivalFleet makes one call per arrival, instead of repeating calls in a loop. The
// caller of a turn is its client.
type arrivalFleet struct {
	*localFleet
	arrivals []arrival
	call     func(f *localFleet, client int) (Turn, error)
}

func (b *bench) openArrivalFleet(ctx context.Context, p peer, args FleetArgs, arrivals []arrival) (fleet, error) {
	open := p.tuned
	switch {
	case isRedisson(p):
		f, err := b.openJVMFleet(ctx, args)
		return jvmArrivalFleet{f, b.jvm, arrivals}, err
	case p.name == fairPeer.name:
		open, args.Type = holdfastPeer.tuned, "fair"
	case isBaseline(p):
		open = func(addr string) (locker, error) {
			c, err := b.startWorker(ctx, p, addr)
			return workerLocker{c}, err
		}
	}
	f, err := connectFleet(ctx, args, open)
	return arrivalFleet{f, arrivals, (*localFleet).tryTurn}, err
}

func (f arrivalFleet) start() error {
	f.turns, f.errs = make([][]Turn, len(f.arrivals)), make([]error, len(f.arrivals))
	start := time.Now()
	f.callers.Go(func() {
		for i, a := range f.arrivals {
			select {
			case <-f.ctx.Done():
				return
			case <-time.After(time.Until(start.Add(a.At))):
			}
			f.callers.Go(func() {
				t, err := f.call(f.localFleet, a.Client)
				f.turns[i], f.errs[i] = []Turn{t}, err
			})
		}
	})
	return nil
}

// tryTurn takes one turn. It is not an error if the wait times out or the fleet is stopped.
func (f *localFleet) tryTurn(client int) (Turn, error) {
	m := lockTypeNamed(f.args.Type).mutex(f.clients[client], contendedName(0), client)
	t := Turn{Caller: client, Requested: time.Now().UnixNano()}
	if acquired, err := tryLock(f.ctx, m, overloadWait); !acquired {
		if f.ctx.Err() != nil {
			err = nil
		}
		return t, err
	}
	return f.workAndUnlock(t, m, f.args.Work)
}

// workAndUnlock completes a turn whose lock has just been acquired.
func (f *localFleet) workAndUnlock(t Turn, m mutex, d time.Duration) (Turn, error) {
	t.Acquired = time.Now().UnixNano()
	work, err := newWorkTimer()
	if err == nil {
		defer work.close()
		err = work.wait(max(d, time.Nanosecond)) // 0 would disarm the timer
	}
	t.Released = time.Now().UnixNano()
	return t, errors.Join(err, m.Unlock(context.WithoutCancel(f.ctx)))
}

// tryLock limits the wait with the library's own parameter if it has one, and otherwise
// with a deadline. It returns false and no error if the wait times out.
func tryLock(ctx context.Context, m mutex, wait time.Duration) (acquired bool, _ error) {
	if m, ok := m.(timedMutex); ok {
		err := m.TryLock(ctx, wait, overloadLease)
		if errors.Is(err, holdfast.ErrNotAcquired) {
			return false, nil
		}
		return err == nil, err
	}
	deadline := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err := m.Lock(ctx)
	// A dial can time out before ctx reports that it is done.
	if err != nil && !time.Now().Before(deadline) {
		return false, nil
	}
	return err == nil, err
}

// A jvmArrivalFleet is the counterpart of arrivalFleet in the JVM.
type jvmArrivalFleet struct {
	fleet
	jvm      *jvm
	arrivals []arrival
}

func (f jvmArrivalFleet) start() error {
	_, err := f.jvm.call(map[string]any{
		"op": "startArrivals", "arrivals": f.arrivals,
		"waitMillis": overloadWait.Milliseconds(), "leaseMillis": overloadLease.Milliseconds(),
	})
	return err
}
