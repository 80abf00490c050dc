package adapters

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-go/holdfast"
)

// Jobs is a gocron.Locker that lets only one of several schedulers execute each run of a
// job. MaxSkew must exceed the schedulers' clock skew and be shorter than the interval
// between runs.
//
// gocron cancels a job's context at shutdown, and unlocks when the job returns. Give the
// job's writes context.WithoutCancel and their own timeout, so that they end before that.
type Jobs struct {
	Client  *holdfast.Client
	MaxSkew time.Duration
}

// Lock makes one attempt, so a scheduler that finds the lock busy skips the run. Give
// each job a unique name with gocron.WithName, and a DurationJob the same WithStartAt in
// every scheduler.
func (j Jobs) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	return j.Client.RLock("lock:job:"+job).Lock(ctx, holdfast.WithWait(0), holdfast.WithMinHold(j.MaxSkew))
}

// A Leader is a gocron.Elector that lets one process run all jobs. If that process
// crashes, runs are skipped until its lease expires.
type Leader struct{ hold atomic.Pointer[holdfast.Hold] }

// Campaign competes for leadership until ctx is done. Cancel ctx only after
// Scheduler.Shutdown, or the next leader may start while this one's jobs are running.
// Running jobs are not notified if leadership is lost.
func (l *Leader) Campaign(ctx context.Context, lock holdfast.Lock) error {
	return holdfast.Lead(ctx, lock, func(ctx context.Context, hold holdfast.Hold) error {
		l.hold.Store(&hold)
		<-ctx.Done()
		return nil
	})
}

// IsLeader returns nil if this process is the leader. gocron calls it before each run.
func (l *Leader) IsLeader(context.Context) error {
	if hold := l.hold.Load(); hold != nil {
		return (*hold).Err() // non-nil once the hold has ended
	}
	return errors.New("another process is the leader")
}
