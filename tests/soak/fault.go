package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A fault is one way to disrupt a server, a link or a worker.
type fault struct {
	name string
	// grace is how long after its end the fault may still explain a stall, for example
	// because of the pause between two attempts or a timeout.
	grace time.Duration
	// inject returns when the fault has ended, with the scope that it affected.
	inject func(f *injector) (scope, error)
}

// A scope is the worker or lock that a fault affects. The zero scope affects all.
type scope struct{ worker, lock string }

// An injector injects the faults of one schedule.
type injector struct {
	ctx        context.Context // is done when the round injects no more faults
	abort      context.Context // is done when the run is interrupted
	deployment *deployment
	pool       *workerPool
	rng        *rand.Rand
	recorder   *recorder

	watchdog time.Duration // the workers' renewed lease, and their longest in a failover round
	lostAt   time.Time     // when the last data loss of this schedule ended
}

// Grace periods. A client waits readTimeout for a lost reply. After an error it pauses
// for up to a second, with a jitter of 50%. It replaces an unresponsive subscription
// after three seconds.
const (
	graceShort        = 700 * time.Millisecond
	graceLostReply    = readTimeout + 900*time.Millisecond
	graceUnavailable  = 2200 * time.Millisecond
	graceSubscription = 3700 * time.Millisecond
)

// A fault that has no target at the moment is skipped.
var (
	errNoKillableWorker = errors.New("no worker is killable")
	errNoMaster         = errors.New("no server is the master")
)

func (f *injector) between(low, high time.Duration) time.Duration {
	return low + time.Duration(f.rng.Int64N(int64(high-low)+1))
}

func (f *injector) chance(p float64) bool { return f.rng.Float64() < p }

// sleep waits for a random duration, or until the round injects no more faults.
func (f *injector) sleep(low, high time.Duration) {
	select {
	case <-time.After(f.between(low, high)):
	case <-f.ctx.Done():
	}
}

// withTimeout returns a context for steps that a fault must complete even if the round
// ends. Only the timeout and Ctrl-C cancel it.
func (f *injector) withTimeout(limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(f.abort, limit)
}

// cleanupContext returns a context for steps that must run even after Ctrl-C.
func cleanupContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), 10*time.Second)
}

// adminDo sends a command from the controller, and retries once if an earlier fault has
// cut the connection. After many failed dials, such as the pings during a slow restart,
// go-redis repeats the last dial error for up to a second without dialing, so adminDo
// waits that out.
func adminDo(ctx context.Context, node *redistest.Server, command ...any) *redis.Cmd {
	cmd := node.Do(ctx, command...)
	var refused redis.Error
	if err := cmd.Err(); err != nil && !errors.As(err, &refused) && ctx.Err() == nil {
		cmd = node.Do(ctx, command...)
	}
	for end := time.Now().Add(2 * time.Second); isDialError(cmd.Err()) && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
		cmd = node.Do(ctx, command...)
	}
	return cmd
}

func (f *injector) onMasters(command ...any) (err error) {
	ctx, cancel := cleanupContext()
	defer cancel()
	for _, node := range f.deployment.masters() {
		err = errors.Join(err, adminDo(ctx, node, command...).Err())
	}
	return err
}

// changeTemporarily sends the changes to the masters, and the undo command shortly
// afterwards. It retries the undo, because the controller may have lost its connection
// and have to wait for a free client slot.
func (f *injector) changeTemporarily(undo []any, changes ...[]any) (err error) {
	nodes := f.deployment.masters()
	ctx, cancel := cleanupContext()
	defer cancel()
	for _, change := range changes {
		for _, node := range nodes {
			err = errors.Join(err, adminDo(ctx, node, change...).Err())
		}
	}
	f.sleep(100*time.Millisecond, 400*time.Millisecond)
	for _, node := range nodes {
		err = errors.Join(err, eventually(ctx, func() error { return node.Do(ctx, undo...).Err() }))
	}
	return err
}

// eventually repeats check until it succeeds or ctx is done.
func eventually(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// faultNamed returns the fault of that name, or the zero fault.
func faultNamed(faults []fault, name string) fault {
	if i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name }); i >= 0 {
		return faults[i]
	}
	return fault{}
}
