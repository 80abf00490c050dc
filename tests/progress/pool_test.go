package progress

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A pool is the part of a scenario that describes a closed loop: each of a fixed number of
// workers takes the next job when it has finished one. A job that times out is dropped.
type pool struct {
	workers  int
	uneven   bool // the durations of the jobs are exponentially distributed
	cancelAt cancelPoint
}

// A cancelPoint is where a caller cancels its own context.
type cancelPoint int

const (
	afterUnlock cancelPoint = iota
	beforeUnlock
	duringUnlock // which runs in the background
	afterLock    // Lock gets a child of the context of the work
	cancelPoints
)

func (p cancelPoint) String() string {
	return [...]string{"after Unlock", "before Unlock", "during Unlock", "after Lock"}[p]
}

func (p pool) isPool() bool { return p.workers > 0 }

func (p pool) String() string {
	return fmt.Sprintf("%d workers, uneven jobs: %t, cancel %v", p.workers, p.uneven, p.cancelAt)
}

// poolKinds are a plain lock, twice, and a multi lock, a quorum lock and a semaphore.
var poolKinds = []kind{kinds[0], kinds[0], groupKinds[0], groupKinds[4], kinds[5]}

// drawPool returns the scenario of a seed from FirstPoolSeed on. In the order of arrival, no
// even job times out, and about one uneven job in a hundred does.
func drawPool(seed uint64) scenario {
	d := newDice(seed, 5)
	s := scenario{
		kind: poolKinds[seed%uint64(len(poolKinds))], sizes: 1, holders: 1, clients: int(d.between(1, 4)),
		roundTrip: d.duration(200*time.Microsecond, 2*time.Millisecond),
		load:      1, hold: d.duration(20*time.Millisecond, 80*time.Millisecond), turns: 1000,
		deadline: true, renewed: true, lease: 10 * time.Second,
		pool: pool{workers: int(d.between(16, 33)), uneven: seed%3 != 1, cancelAt: cancelPoint(seed) % cancelPoints},
	}
	s.stopsWork = s.cancelAt != afterLock
	s.wait = time.Duration(s.workers) * s.interval() * 3 / 2
	if !s.uneven {
		s.wait *= 2
	}
	return s
}

func (s scenario) drawJobs(d dice) []*call {
	jobs := make([]*call, s.turns)
	for i := range jobs {
		jobs[i] = &call{class: "job", size: 1, work: d.about(s.hold), cancelAfter: s.wait}
		if s.uneven {
			jobs[i].work = d.pause(s.hold)
		}
	}
	return jobs
}

// feedWorkers starts the workers, and returns when they have taken the last job.
func (r *run) feedWorkers(delays dice) {
	jobs := make(chan *call)
	defer close(jobs)
	for worker := range r.workers {
		r.at(delays.pause(r.hold), func() {
			for job := range jobs {
				job.at, job.client = r.now(), worker%r.clients
				r.makeCall(job)
			}
		})
	}
	for _, job := range r.calls {
		jobs <- job
	}
}

// checkPool compares the timeouts with those of a fair lock that gets the same jobs.
func (r *run) checkPool(seed uint64) {
	allowed := 0
	if r.uneven {
		fair := r.scenario
		fair.kind = kinds[1]
		fair.roundTrip = r.overhead() / 2 // so that its turns take as long
		control := outcomeOf(play(r.T, fair, seed).calls)
		r.Logf("with a fair lock: %v", control)
		allowed = 2*(control.Failed+control.Abandoned) + r.workers/2
	}
	if got := outcomeOf(r.calls); got.Failed+got.Abandoned > allowed {
		r.Errorf("got %v, want at most %d timeouts", got, allowed)
	}
}

func TestAWorkerPoolHasAsFewTimeoutsAsWithAFairLock(t *testing.T) {
	redistest.Long(t) // TestAWorkerPoolRecoversFromTimeouts is quicker
	t.Parallel()
	for i := range max(*seeds/4, 2) {
		seed := FirstPoolSeed + i
		redistest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) { check(t, drawPool(seed), seed) })
	}
}
