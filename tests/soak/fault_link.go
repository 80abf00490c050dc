package main

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
)

// commandFaults returns the random faults of single commands, by command name. The proxy
// chooses among them from the seed and the command's sequence number.
func commandFaults(disabled bool, rate float64) map[string][]faultproxy.Chance {
	if disabled {
		return nil
	}
	if rate == 0 {
		rate = 1
	}
	scripts := []faultproxy.Chance{
		{P: 0.0004, Decision: faultproxy.DropReply},
		{P: 0.0006, Decision: faultproxy.ResetAfter},
		{P: 0.0004, Decision: faultproxy.DropRequest},
		{P: 0.0006, Decision: faultproxy.ResetBefore},
		{P: 0.0006, Decision: faultproxy.DelayReply(15 * time.Millisecond)},
		{P: 0.0006, Decision: faultproxy.DelayReply(120 * time.Millisecond)},
		{P: 0.0003, Decision: faultproxy.DelayReply(250 * time.Millisecond)},
	}
	messages := []faultproxy.Chance{
		{P: 0.02, Decision: faultproxy.DropReply},
		{P: 0.02, Decision: faultproxy.ResetAfter},
		{P: 0.02, Decision: faultproxy.ResetBefore},
		{P: 0.02, Decision: faultproxy.DelayReply(50 * time.Millisecond)},
	}
	for i := range scripts {
		scripts[i].P *= rate
	}
	return map[string][]faultproxy.Chance{"EVALSHA": scripts, "EVAL": scripts, "RESTORE": scripts, "HGET": scripts,
		"SUBSCRIBE": messages, "SSUBSCRIBE": messages}
}

var faultedCommands = []string{"EVALSHA", "EVAL", "RESTORE", "HGET", "SUBSCRIBE", "SSUBSCRIBE"}

// graceOf returns the grace period of a fault of a single command.
func graceOf(e faultproxy.Event) time.Duration {
	if strings.HasSuffix(e.Name, "SUBSCRIBE") {
		return graceSubscription
	}
	switch e.Decision.String() {
	case "drop reply", "drop request":
		return graceLostReply
	default:
		return graceShort
	}
}

// linkFaults affect the connections between workers and servers.
var linkFaults = []fault{
	{"half-open subscription", graceSubscription, func(f *injector) (scope, error) {
		worker := f.pool.randomName(f.rng)
		for _, link := range f.deployment.linksOf(worker) {
			for _, number := range link.PubSubConns() {
				link.BlackHoleOne(number)
			}
		}
		return scope{worker: worker}, nil
	}},
	{"all subscriptions half-open", graceSubscription, func(f *injector) (scope, error) {
		for _, w := range f.pool.living() {
			for _, link := range f.deployment.linksOf(w.name) {
				for _, number := range link.PubSubConns() {
					link.BlackHoleOne(number)
				}
			}
		}
		return scope{}, nil
	}},
	{"black hole", graceSubscription, func(f *injector) (scope, error) {
		worker := f.pool.randomName(f.rng)
		for _, link := range f.deployment.linksOf(worker) {
			link.BlackHole(true)
			defer link.BlackHole(false)
		}
		f.sleep(200*time.Millisecond, 1200*time.Millisecond)
		return scope{worker: worker}, nil
	}},
	{"all connections reset", graceShort, func(f *injector) (scope, error) {
		worker := f.pool.randomName(f.rng)
		for _, link := range f.deployment.linksOf(worker) {
			link.KillAll()
		}
		return scope{worker: worker}, nil
	}},
	{"dial refused", graceUnavailable, func(f *injector) (s scope, err error) {
		s.worker = f.pool.randomName(f.rng)
		for _, link := range f.deployment.linksOf(s.worker) {
			err = errors.Join(err, link.Refuse(true))
			link.KillAll()
			defer func() { err = errors.Join(err, link.Refuse(false)) }()
		}
		f.sleep(100*time.Millisecond, 400*time.Millisecond)
		return s, err
	}},
	{"gate", graceShort, func(f *injector) (scope, error) {
		return f.gate(faultproxy.Gate)
	}},
	{"gate of a request", graceLostReply, func(f *injector) (scope, error) {
		return f.gate(faultproxy.GateRequest)
	}},
}

// gate holds back a random worker's next script, or its reply.
func (f *injector) gate(decision func(<-chan struct{}) faultproxy.Decision) (scope, error) {
	worker := f.pool.randomName(f.rng)
	open := make(chan struct{})
	defer close(open)
	for _, link := range f.deployment.linksOf(worker) {
		link.OnNext("EVALSHA", decision(open))
	}
	f.sleep(100*time.Millisecond, 600*time.Millisecond)
	return scope{worker: worker}, nil
}

// recordCommandFaults adds the proxies' faults of single commands to the history.
func (r *runner) recordCommandFaults() {
	for _, worker := range slices.Sorted(maps.Keys(r.deployment.links)) {
		for _, link := range r.deployment.linksOf(worker) {
			for _, e := range link.Log() {
				if strings.HasPrefix(e.Decision.String(), "gate") {
					continue // the schedule has recorded it
				}
				r.recordCommandFault(worker, e)
			}
		}
	}
}

// recordCommandFault records the fault of one command. Its scope is the locks in the
// command or, if there are none, the worker. The owners identify the command's pipeline.
// A check for a grace period has no owner, and is recorded with its verb instead.
func (r *runner) recordCommandFault(worker string, e faultproxy.Event) {
	at := monotonic(e.At)
	line := event{Kind: kindFault, Call: at - int64(readTimeout), Time: at, Worker: worker,
		What: e.Decision.String(), Grace: int64(graceOf(e))}
	if strings.HasSuffix(e.Name, "SUBSCRIBE") {
		line.What += " of a subscription"
	}
	words := append([]string{e.Name}, e.Args...)
	if isWitnessEval(words) || isEpochCheck(words) {
		line.Verb = verbWitness
	} else if isEpochRead(words) {
		line.Verb = verbEpochRead
	}
	seen := map[string]bool{}
	for _, op := range decodeCommand(words) {
		if op.Lock != "" && !seen[op.Lock] {
			seen[op.Lock] = true
			line.Lock, line.Owner = op.Lock, op.Owner
			line.Worker = "" // it also delays other workers
			r.recorder.add(line)
			line.Value = 1 // counted once
		}
	}
	if len(seen) == 0 {
		r.recorder.add(line)
	}
}
