package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// lockName is the name of the demo's lock. Its key in Redis has a unique prefix, so the
// demo never touches a real lock with the same name.
const lockName = "orders"

// shutdownGrace is how long a worker has to release its lock and exit after its standard
// input is closed.
const shutdownGrace = 500 * time.Millisecond

// A worker runs the jobs that the parent sends and reports events back.
type worker struct {
	config    workerConfig
	clients   *lockClients
	occupancy *occupancySet
	out       io.Writer
	sections  int
}

// A locker is the part of holdfast.Lock that a worker needs.
type locker interface {
	Lock(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
}

// RunWorker is the main function of a worker process. It reads its configuration and jobs
// from in, writes events to out and returns the exit status. The worker stops when in
// reaches EOF, which means that the parent has closed it or died.
func RunWorker(in io.Reader, out io.Writer) int {
	// Ctrl-C signals the whole process group. Only the parent handles it.
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	connection.DisableRedisLog()
	lines := json.NewDecoder(in)
	w := &worker{out: out}
	if err := lines.Decode(&w.config); err != nil {
		fmt.Fprintf(os.Stderr, "holdfast: %s is internal; run \"holdfast demo\" instead\n", WorkerCommand)
		return cli.ExitUsage
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	jobs := make(chan job)
	go func() { // returns at the end of the input
		defer cancel()
		for {
			var j job
			if lines.Decode(&j) != nil {
				return
			}
			jobs <- j // the parent sends a job only after the previous one is finished
		}
	}()
	context.AfterFunc(ctx, func() { time.AfterFunc(shutdownGrace, func() { os.Exit(cli.ExitFailure) }) })

	if err := w.serve(ctx, jobs); err != nil && ctx.Err() == nil {
		w.report(event{Kind: eventFailed, Text: err.Error()})
		return cli.ExitFailure
	}
	return cli.ExitOK
}

func (w *worker) serve(ctx context.Context, jobs <-chan job) error {
	rdb, err := connection.Dial(w.config.URL, w.config.Cluster)
	if err != nil {
		return err
	}
	defer rdb.Close()
	l, err := openLockClients(w.config)
	if err != nil {
		return err
	}
	defer l.close()
	w.clients = l
	w.occupancy = newOccupancySet(rdb, w.config.Prefix)
	if err := rdb.Ping(ctx).Err(); err != nil {
		return err
	}
	w.report(event{Kind: eventReady})
	for {
		select {
		case j := <-jobs:
			if err := w.runJob(ctx, j); err != nil {
				return err
			}
			w.report(event{Kind: eventIdle})
		case <-ctx.Done():
			return nil
		}
	}
}

// runJob runs critical sections until the job's count and duration are both reached.
func (w *worker) runJob(ctx context.Context, j job) error {
	end := time.Now().Add(j.For)
	for n := 0; n < j.Times || time.Now().Before(end); n++ {
		if err := w.runSection(ctx, j); err != nil {
			return err
		}
	}
	return nil
}

// runSection acquires the lock, works in the critical section and unlocks, reporting each
// step.
func (w *worker) runSection(ctx context.Context, j job) error {
	names := w.clients.pickNames()
	var lock locker = noLock{}
	if !j.WithoutLock && !w.config.WithoutLock {
		lock = w.clients.newLocker(names)
	}
	w.report(event{Kind: eventWaiting, Names: names})
	hold, err := lock.Lock(ctx)
	if err != nil {
		return err
	}
	acquired := time.Now()
	w.sections++
	name := fmt.Sprintf("%s/%d", w.config.Worker, w.sections)
	inside, err := w.enter(ctx, hold, name)
	if err != nil {
		return errors.Join(err, hold.Unlock(ctx))
	}
	w.report(event{
		Kind: eventEntered, At: acquired, Section: name,
		Owner: holderOf(w.config.Kind, hold.Owner()), Inside: inside,
	})

	lastValid := w.work(hold.Context(ctx), hold, j.Hold)

	if err := w.occupancy.leave(ctx, name); err != nil {
		return errors.Join(err, hold.Unlock(ctx))
	}
	w.report(event{Kind: eventUnlocking, Section: name, LastValid: lastValid})
	err = hold.Unlock(ctx)
	w.report(event{Kind: eventUnlocked, Section: name, Lost: errors.Is(err, holdfast.ErrLost)})
	if errors.Is(err, holdfast.ErrLost) || errors.Is(err, holdfast.ErrUnavailable) {
		// A lost hold was reported above, and the parent classifies it. After
		// ErrUnavailable, the library keeps retrying the release in the background.
		return nil
	}
	return err
}

// enter adds a section to the occupancy set, and returns the sections that it overlaps. If
// the hold is lost by then, the worker will do no work, and so overlaps none.
func (w *worker) enter(ctx context.Context, hold holdfast.Hold, name string) (inside []string, err error) {
	if inside, err = w.occupancy.enter(ctx, name); hold.Err() != nil {
		return nil, err
	}
	return inside, err
}

// work simulates work until length has elapsed or ctx is canceled, which happens when the
// hold is lost. It returns the last time at which it saw that the hold was valid, or zero
// if it never did. The process can be paused between any two statements, so the time is read
// before the check: the worker certainly relied on the lock at that time.
func (w *worker) work(ctx context.Context, hold holdfast.Hold, length time.Duration) (lastValid time.Time) {
	step := time.NewTicker(2 * time.Millisecond)
	defer step.Stop()
	done := time.NewTimer(length)
	defer done.Stop()
	for {
		if now := time.Now(); hold.Err() == nil {
			lastValid = now
		}
		select {
		case <-step.C: // check the hold again
		case <-done.C:
			return lastValid
		case <-ctx.Done():
			if cause := context.Cause(ctx); errors.Is(cause, holdfast.ErrLost) {
				w.report(event{Kind: eventLost, Text: cause.Error()})
			}
			return lastValid
		}
	}
}

// report sends an event to the parent, filling in the worker's name and, if unset, the
// time. It ignores write errors: they mean that the parent is gone, and the worker then
// stops at the end of its input.
func (w *worker) report(e event) {
	e.Worker = w.config.Worker
	if e.At.IsZero() {
		e.At = time.Now()
	}
	_ = writeLine(w.out, e)
}

// noLock is a locker without exclusion. It is used for the baseline scenario and for
// --without-lock.
type noLock struct{}

type noHold struct{ holdfast.Hold }

func (noLock) Lock(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return noHold{}, nil
}

func (noHold) Owner() string                                  { return "nobody:0" }
func (noHold) Context(parent context.Context) context.Context { return parent }
func (noHold) Err() error                                     { return nil }
func (noHold) Unlock(context.Context) error                   { return nil }
