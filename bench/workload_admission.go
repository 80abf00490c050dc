package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

const (
	admissionCalls     = 1_000
	admissionRoundTrip = 10 * time.Millisecond
	admissionWait      = time.Second
	admissionWork      = 50 * time.Millisecond
)

// admission measures how a distant semaphore admits a burst of calls from one client.
func admission(name string, permits int) workload {
	run := func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		return runAdmission(ctx, b, p, worker.Burst{
			Calls: admissionCalls / b.settings.Shrink, Permits: permits / b.settings.Shrink,
			Wait: admissionWait, Work: admissionWork,
		})
	}
	fits := func(p peer) bool { return holdfastOrRedisson(p) || isBaseline(p) }
	return workload{name: "admission/" + name, rounds: everyRound, fits: fits, run: run}
}

func admissionReadings(burst worker.Burst, r worker.BurstResult) []reading {
	title := fmt.Sprintf("admission, %s on %s: ", count(burst.Calls, "call"), count(burst.Permits, "permit"))
	return []reading{
		{figure{title + "rejected", "calls", lower}, float64(r.Rejected)},
		{figure{title + "time until all are admitted or rejected", "ms", lower}, 1000 * r.Decided.Seconds()},
		{figure{title + "throughput of admitted calls", "calls/s", higher}, float64(r.Admitted) / r.Total.Seconds()},
	}
}

func runAdmission(ctx context.Context, b *bench, p peer, burst worker.Burst) (_ []reading, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	relay, addr, err := startRelay(ctx, b.redis.Addr(), admissionRoundTrip)
	if err != nil {
		return nil, err
	}
	defer relay.stop()

	var admit func(worker.Burst, *worker.BurstResult) error
	warmUps := 1
	if isRedisson(p) {
		if err := b.startJVM(); err != nil {
			return nil, err
		}
		if _, err := b.jvm.call(map[string]any{"op": "open", "client": admissionClient, "defaults": true, "addresses": redisURLs(addr)}); err != nil {
			return nil, err
		}
		defer func() {
			_, closeErr := b.jvm.call(map[string]any{"op": "close", "client": admissionClient})
			err = errors.Join(err, closeErr)
		}()
		admit, warmUps = b.jvm.admit, 5
	} else {
		c, err := b.startWorker(ctx, p, addr)
		if err != nil {
			return nil, err
		}
		defer c.stop()
		admit = func(burst worker.Burst, r *worker.BurstResult) error { return c.call("Admit", burst, r) }
	}

	// The earlier bursts open connections, load scripts and warm up the JVM's compiler.
	var last worker.BurstResult
	for i := range warmUps + 1 {
		burst.Name = fmt.Sprint("admission:", i)
		last = worker.BurstResult{} // gob does not transmit zero fields
		if err := admit(burst, &last); err != nil {
			return nil, err
		}
	}
	return admissionReadings(burst, last), nil
}

// admissionClient names the JVM's client that connects through the relay.
const admissionClient = "admission"

// admit runs a burst on Redisson's semaphore, with one thread per call.
func (j *jvm) admit(burst worker.Burst, r *worker.BurstResult) (err error) {
	call := func(caller int, op string, permits int) (ok bool, _ error) {
		value, err := j.call(map[string]any{
			"op": op, "client": admissionClient, "worker": fmt.Sprint("caller:", caller), "kind": "semaphore",
			"names": []string{burst.Name}, "permits": permits, "waitMillis": burst.Wait.Milliseconds(),
		})
		return string(value) == "true", err
	}
	if _, err := call(0, "set", burst.Permits); err != nil {
		return err
	}
	*r, err = burst.Run(func(caller int, work func()) error {
		if admitted, err := call(caller, "tryAcquire", 1); !admitted {
			return err
		}
		work()
		_, err := call(caller, "release", 1)
		return err
	})
	return err
}
