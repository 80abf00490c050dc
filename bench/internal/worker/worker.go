// Package worker is the part of the standby, admission, outsider and overload workloads
// that runs in child processes. It is compiled against both this tree and the baseline
// commit, so it may use only the holdfast API of the last release.
package worker

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// A Worker is a net/rpc service with one client. It releases nothing at the end, because
// the parent kills the process.
type Worker struct {
	// Library is set by OpenHoldfast, or directly for another library.
	Library Library

	client *holdfast.Client

	lastHold atomic.Int64
	holds    sync.Map // the number that TryLock returned to holdfast.Hold

	mu           sync.Mutex
	status       Status
	stopOutsider func() ([]Turn, error)
}

// A Library is a lock library as the standby workload uses it.
type Library interface {
	// Lead competes for name until the process exits or an error is permanent. It calls
	// changed when it gains or loses the leadership.
	Lead(name string, changed func(leading bool)) error

	// Acquire waits for name until ctx is done.
	Acquire(ctx context.Context, name string) (unlock func(context.Context) error, err error)
}

// HoldfastArgs configure a holdfast client.
type HoldfastArgs struct {
	Addr  string
	Lease time.Duration
	Fair  bool // use FairLock instead of RLock
}

// OpenHoldfast creates the worker's client.
func (w *Worker) OpenHoldfast(args HoldfastArgs, _ *struct{}) (err error) {
	w.client, err = holdfast.New(redis.NewClient(&redis.Options{Addr: args.Addr}),
		holdfast.WithWatchdogTimeout(args.Lease), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	w.Library = holdfastLibrary{client: w.client, fair: args.Fair}
	return err
}

type holdfastLibrary struct {
	client *holdfast.Client
	fair   bool
}

func (l holdfastLibrary) lock(name string) holdfast.Lock {
	if l.fair {
		return l.client.FairLock(name)
	}
	return l.client.RLock(name)
}

func (l holdfastLibrary) Lead(name string, changed func(leading bool)) error {
	lead := func(ctx context.Context, _ holdfast.Hold) error {
		changed(true)
		<-ctx.Done()
		changed(false)
		return nil
	}
	return holdfast.Lead(context.Background(), l.lock(name), lead)
}

func (l holdfastLibrary) Acquire(ctx context.Context, name string) (func(context.Context) error, error) {
	hold, err := l.lock(name).Lock(ctx)
	if err != nil {
		return nil, err
	}
	return hold.Unlock, nil
}

// CPUTime returns the user and system time that this process has used.
func CPUTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err) // cannot happen with these arguments
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
