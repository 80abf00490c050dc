package failover

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const (
	// normalLease is also the recovery delay. A renewal may take 3 s, the library's reply
	// timeout, without ending the hold.
	normalLease = 5 * time.Second
	longLease   = time.Hour

	// stepTimeout only catches a hang. It allows for Sentinel's 30 s of tilt mode.
	stepTimeout = 90 * time.Second

	// unacknowledgedWait is how long a call waits for a lock that it must not get. It
	// exceeds the timeout of the library's WAIT, so that the client sees the reply.
	unacknowledgedWait = 1500 * time.Millisecond
)

// A setting is a combination of the two options.
type setting struct {
	name        string
	acks, delay bool
}

var (
	neither   = setting{name: "no options"}
	acksOnly  = setting{name: "replica acks", acks: true}
	delayOnly = setting{name: "recovery delay", delay: true}
	both      = setting{name: "both options", acks: true, delay: true}
)

// A scenario is a deployment and a fault.
type scenario struct {
	name string
	// twoHolders lists the settings that do not preserve mutual exclusion.
	twoHolders []setting
	// play starts the servers and injects the fault. It calls the trial's before, during,
	// recoveryStarts and after, in this order.
	play func(*trial)
}

// A workload acquires locks in a trial and reports each hold to it.
type workload interface {
	// before runs while the deployment is healthy.
	before(holder, contender side)
	// during runs when writes on the holder's side are going to be lost. If refuse is
	// set, no lock may be granted there.
	during(refuse bool)
	// after lets contenders compete for the holder's locks, in the background.
	after()
	// awaitGrants returns when the contenders have acquired every lock.
	awaitGrants()
}

// A side is a place in the network. It returns a new Redis client for each independent
// deployment, of which only a RedLock has more than one.
type side func() []redis.UniversalClient

// A trial is one run of a scenario.
type trial struct {
	*testing.T
	setting
	lease    time.Duration
	workload workload

	ctx   context.Context // canceled when the result is known
	tasks sync.WaitGroup

	mu       sync.Mutex
	holds    map[string][]holdfast.Hold // by lock name
	overlap  string                     // describes the first one
	recovery time.Time                  // see recoveryStarts
}

// run runs a parallel trial of the scenario for each setting.
func (s scenario) run(t *testing.T, newWorkload func(*trial) workload, settings ...setting) {
	for _, setting := range settings {
		t.Run(s.name+"/"+setting.name, func(t *testing.T) {
			t.Parallel()
			s.runTrial(t, newWorkload, setting)
		})
	}
}

func (s scenario) runTrial(t *testing.T, newWorkload func(*trial) workload, setting setting) {
	ctx, cancel := context.WithCancel(t.Context())
	tr := &trial{T: t, setting: setting, lease: normalLease, ctx: ctx, holds: map[string][]holdfast.Hold{}}
	defer tr.tasks.Wait()
	defer cancel()

	wantOverlap := slices.Contains(s.twoHolders, setting)
	if wantOverlap && !setting.delay {
		tr.lease = longLease
	} else if testing.Short() {
		tr.lease = redistest.ShortLease
	}
	tr.workload = newWorkload(tr)
	s.play(tr)

	if wantOverlap {
		tr.eventually("two holders are trusted", func() bool { return tr.firstOverlap() != "" })
		return
	}
	defer func() {
		if overlap := tr.firstOverlap(); overlap != "" {
			t.Errorf("got two trusted holders, want one: %s", overlap)
		}
	}()
	tr.workload.awaitGrants()
}

// before starts the workload.
func (tr *trial) before(holder, contender side) { tr.workload.before(holder, contender) }

// Values for during.
const acknowledged, unacknowledged = true, false

// during makes the holder acquire locks that the fault is going to lose. replicaAcks
// specifies whether a replica can still acknowledge them.
func (tr *trial) during(replicaAcks bool) { tr.workload.during(tr.acks && !replicaAcks) }

// recoveryStarts records that the recovery delay cannot have started before now.
func (tr *trial) recoveryStarts() { tr.recoveryStartsAfter(time.Now()) }

func (tr *trial) recoveryStartsAfter(t time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.recovery = t
}

// after starts the contenders.
func (tr *trial) after() { tr.workload.after() }

// granted checks a new hold against the recovery delay and the remembered holds of its
// lock. If remember is set, it is one of them until it ends or is passed to unlock.
func (tr *trial) granted(name string, hold holdfast.Hold, remember bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	// The server measures the delay in whole milliseconds of its wall clock.
	if age := time.Since(tr.recovery); tr.delay && age < tr.lease-tr.lease/100 && !tr.Failed() {
		tr.Errorf("got %q %v after the fault, want no lock for %v", name, age, tr.lease)
	}
	trusted := slices.DeleteFunc(tr.holds[name], func(h holdfast.Hold) bool { return h.Err() != nil })
	// A hold never becomes trusted again. So if the new one is trusted now, it also was
	// when the others were checked.
	if len(trusted) > 0 && hold.Err() == nil && tr.overlap == "" {
		tr.overlap = fmt.Sprintf("%s and %s hold %q", trusted[0].Owner(), hold.Owner(), name)
	}
	if remember {
		trusted = append(trusted, hold)
	}
	tr.holds[name] = trusted
}

// unlock releases a remembered hold. Trust ends when Unlock is called, but Err is nil
// until Redis replies, and the next holder's reply may be processed first.
func (tr *trial) unlock(hold holdfast.Hold) {
	tr.mu.Lock()
	for name, holds := range tr.holds {
		tr.holds[name] = slices.DeleteFunc(holds, func(h holdfast.Hold) bool { return h == hold })
	}
	tr.mu.Unlock()
	_ = hold.Unlock(tr.ctx) // fails if the fault has lost the lock
}

func (tr *trial) firstOverlap() string {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.overlap
}

// A process stands for one instance of an application. It has a client for each Redis
// client of its side.
type process struct {
	clients []*holdfast.Client
	rdb     redis.UniversalClient // of the first client
}

func (tr *trial) newProcess(on side) process {
	opts := []holdfast.Option{
		holdfast.WithWatchdogTimeout(tr.lease),
		holdfast.WithLogger(slog.New(slog.DiscardHandler)),
	}
	if tr.lease == longLease {
		// With client info, a holder verifies its locks when pub/sub reconnects, and
		// might notice the loss before a contender acquires.
		opts = append(opts, holdfast.WithClientInfo(""))
	}
	if tr.acks {
		opts = append(opts, holdfast.WithReplicaAcks(1))
	}
	if tr.delay {
		opts = append(opts, holdfast.WithRecoveryDelay(tr.lease))
	}
	rdbs := on()
	p := process{rdb: rdbs[0]}
	for _, rdb := range rdbs {
		c, err := holdfast.New(rdb, opts...)
		tr.must(err)
		tr.Cleanup(func() { _ = c.Close() })
		p.clients = append(p.clients, c)
	}
	return p
}

func (tr *trial) must(err error) {
	tr.Helper()
	if err != nil {
		tr.Fatal(err)
	}
}

// do sends a command that must succeed.
func (tr *trial) do(server *redistest.Server, args ...any) {
	tr.Helper()
	tr.must(server.Do(tr.ctx, args...).Err())
}

// eventually waits for cond, and ends the trial as soon as it has failed.
func (tr *trial) eventually(what string, cond func() bool) {
	tr.Helper()
	redistest.Eventually(tr, stepTimeout, what, func() bool { return tr.Failed() || cond() })
	if tr.Failed() {
		tr.FailNow()
	}
}
