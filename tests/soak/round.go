package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

const watchdogTimeout = 3 * time.Second

// Failover grace periods. A round that restarts or replaces a master every few seconds
// would grant almost no lock with the default, so its other faults would hit nothing.
const (
	defaultGrace = 5 * time.Second
	briefGrace   = 500 * time.Millisecond
	noGrace      = time.Duration(-1)
)

// A round is the configuration of one test with new servers, links and workers, and one
// class of faults.
type round struct {
	Name             string         `json:"name"`
	Topology         string         `json:"topology"`
	Lossy            bool           `json:"lossy,omitempty"`   // some faults lose acknowledged writes
	Planned          bool           `json:"planned,omitempty"` // lossy, but only by planned failovers, so stalls are checked
	Host             bool           `json:"host,omitempty"`    // only hostFaults, which must cost no renewed hold
	Seed             uint64         `json:"seed"`
	Duration         time.Duration  `json:"duration"`
	Watchdog         time.Duration  `json:"watchdog"`
	NoPersistence    bool           `json:"forgetful,omitempty"` // the servers keep nothing on disk
	Workers          int            `json:"workers"`
	Killable         int            `json:"mortals,omitempty"`  // additional workers that may be killed
	NoReplacement    bool           `json:"alone,omitempty"`    // killed workers are not replaced
	Load             map[string]int `json:"load"`               // callers in each worker, by workload
	FirstWorkerLoad  map[string]int `json:"own_load,omitempty"` // additional load of the first worker
	NoCommandFaults  bool           `json:"gentle,omitempty"`   // no random faults of single commands
	CommandFaultRate float64        `json:"rate,omitempty"`     // multiplies their probability
	Faults           []string       `json:"faults,omitempty"`   // only these; nil: all that apply
	Once             bool           `json:"once,omitempty"`     // inject each fault only once
	FaultInterval    time.Duration  `json:"pace"`               // the mean time between a schedule's faults
	MinFaults        int            `json:"least,omitempty"`    // per type; may double the duration
	Aborted          bool           `json:"aborted,omitempty"`  // by Ctrl-C or Stuck; leaks are not checked

	Failover bool          `json:"failover,omitempty"` // faults lose data, but excuse no overlap
	Replicas int           `json:"replicas,omitempty"` // of each primary; 0: one
	Acks     int           `json:"acks,omitempty"`     // for WithReplicaAcks
	Delay    time.Duration `json:"delay,omitempty"`    // for WithRecoveryDelay
	Grace    time.Duration `json:"grace,omitempty"`    // for WithFailoverGrace; 0: the default
	Stuck    string        `json:"stuck,omitempty"`    // why the servers did not recover from a fault
}

// fsync returns the servers' appendfsync setting, or "" for no persistence. A shared disk
// cannot keep up with 100,000 locks if every reply waits for it, and a killed process
// loses nothing that it has written.
func (r round) fsync() string {
	switch {
	case r.NoPersistence, r.Failover:
		return ""
	case r.Load["held"] > 0:
		return "everysec"
	}
	return "always"
}

// gracePeriod returns the failover grace period of the round's clients, or 0.
func (r round) gracePeriod() time.Duration {
	if r.Grace == noGrace || r.Delay > 0 {
		return 0
	}
	return cmp.Or(r.Grace, defaultGrace)
}

// reliesOnGrace reports whether only the grace period prevents overlaps after a data loss.
func (r round) reliesOnGrace() bool { return r.Failover && r.gracePeriod() > 0 }

// runsAlone reports whether the round needs the whole machine. Without processor time to
// spare, a client with 100,000 holds deliberately delays acquires in favor of renewals,
// which the stall check cannot distinguish from a fault.
func (r round) runsAlone() bool { return r.Load["held"] > 0 }

// A runner runs one round.
type runner struct {
	round
	binary        string // the workers' executable
	history       string
	deployment    *deployment
	pool          *workerPool
	recorder      *recorder
	faults        atomic.Int64
	skipLeakCheck bool

	mu          sync.Mutex
	injected    map[string]int
	stuck       error
	harnessErrs []error // they make the round invalid
}

// run runs the round until ctx is done or its duration has passed.
func (r *runner) run(ctx context.Context, dir string) (err error) {
	r.history = filepath.Join(dir, r.Name+".jsonl")
	_ = os.Remove(r.history)
	r.Watchdog = cmp.Or(r.Watchdog, watchdogTimeout)
	if r.recorder, err = openRecorder(r.history); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.recorder.close()) }()
	r.recorder.add(event{Kind: kindRound, Round: &r.round})
	r.deployment, err = startDeployment(r.round)
	if err != nil && r.Failover { // nine nodes may not find each other in time on a busy machine
		r.deployment, err = startDeployment(r.round)
	}
	if err != nil {
		return err
	}
	defer r.deployment.close()
	pool := &workerPool{binary: r.binary, recorder: r.recorder, noReplacement: r.NoReplacement}
	defer pool.killAll()
	r.mu.Lock()
	r.pool = pool
	r.mu.Unlock()
	if err := r.startWorkers(); err != nil {
		return err
	}
	if r.reliesOnGrace() { // a client that has not seen the server has no evidence of a loss
		ready, cancel := context.WithTimeout(ctx, recoveryLimit)
		defer cancel()
		if err := eventually(ready, r.pool.allHaveAcquired); err != nil && ctx.Err() == nil {
			return err
		}
	}
	r.injectFaults(ctx)
	if err := r.stuckErr(); err != nil && ctx.Err() == nil {
		r.Stuck = err.Error()
	}
	r.Aborted = ctx.Err() != nil || r.Stuck != ""
	r.recorder.add(event{Kind: kindRound, Round: &r.round}) // again, with the outcome
	r.finish()
	return errors.Join(append(r.harnessErrs, r.pool.failed())...)
}

// acquired returns the number of acquires that the workers have reported so far.
func (r *runner) acquired() int64 {
	r.mu.Lock()
	pool := r.pool
	r.mu.Unlock()
	if pool == nil {
		return 0
	}
	return pool.acquired()
}

// startWorkers starts the workers, each with its own links.
func (r *runner) startWorkers() error {
	for i := range r.Workers + r.Killable {
		name := fmt.Sprintf("w%d", i)
		links, err := r.deployment.openLinks(name, r.Seed, commandFaults(r.NoCommandFaults, r.CommandFaultRate))
		if err != nil {
			return err
		}
		load := maps.Clone(r.Load)
		if i == 0 {
			maps.Copy(load, r.FirstWorkerLoad)
		}
		killable := i >= r.Workers
		if killable {
			delete(load, "patient") // its lease would outlive the round
		}
		if _, err := r.pool.start(workerConfig{
			Name: name, Seed: r.Seed, History: r.history, Topology: r.Topology, Addrs: r.deployment.addrs(), Links: links,
			Register: r.deployment.register.Addr(), Watchdog: r.Watchdog, Killable: killable, Load: load,
			Failover: r.Failover, Acks: r.Acks, Delay: r.Delay, Grace: r.Grace, Traced: r.Host,
		}); err != nil {
			return err
		}
	}
	return nil
}

// finish ends the faults, stops the workers and records any leaks.
func (r *runner) finish() {
	r.deployment.heal()
	r.recorder.add(event{Kind: kindStop})
	limit := 20 * time.Second
	if r.skipLeakCheck {
		limit = 4 * time.Second
	}
	for _, name := range r.pool.stop(limit) {
		r.recorder.add(event{Kind: kindLeak, Worker: name, What: "calls", Err: "not returned 20 s after the end"})
	}
	r.recordCommandFaults()
	if r.Aborted || r.skipLeakCheck {
		return
	}
	if r.Load["fair"] > 0 && r.Killable > 0 {
		time.Sleep(waiterLease) // until the entries of killed waiters have expired
	}
	r.pool.sweep()
	r.recordLeakedKeys()
	r.recorder.add(event{Kind: kindStat, What: "slowest script", Value: int64(r.deployment.slowestScript())})
	r.pool.close(20 * time.Second)
	r.recordLeakedConnections()
}

// stuckErr returns the error of a fault from which the servers did not recover.
func (r *runner) stuckErr() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stuck
}

func (r *runner) addHarnessError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.harnessErrs = append(r.harnessErrs, err)
}
