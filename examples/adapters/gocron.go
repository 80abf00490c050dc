package adapters

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-go/holdfast"
)

// Jobs is a gocron.Locker: of several schedulers one runs a job each time. Their clocks may differ by less than Apart, which has to
// be shorter than the time between two runs.
type Jobs struct {
	Client *holdfast.Client
	Apart  time.Duration
}

// Lock makes one attempt: who comes too late leaves this run out. Give each job a name of its own, by gocron.WithName.
func (j Jobs) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	return j.Client.RLock("lock:job:"+job).Lock(ctx, holdfast.WithWait(0), holdfast.WithMinHold(j.Apart))
}

// A Leader is a gocron.Elector: the scheduler of one process runs all jobs.
type Leader struct{ hold atomic.Pointer[holdfast.Hold] }

// Stand has this process compete for the lead until ctx ends. End ctx after Scheduler.Shutdown, or the next leader begins while jobs of
// this one still run. These do not learn that the lead was lost.
func (l *Leader) Stand(ctx context.Context, lock holdfast.Lock) error {
	return holdfast.Lead(ctx, lock, func(ctx context.Context, hold holdfast.Hold) error {
		l.hold.Store(&hold)
		<-ctx.Done()
		return nil
	})
}

// IsLeader is asked before each job.
func (l *Leader) IsLeader(context.Context) error {
	if hold := l.hold.Load(); hold != nil {
		return (*hold).Err() // also when it has ended
	}
	return errors.New("another process leads")
}
