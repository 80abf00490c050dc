package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"
)

const (
	requestInterval = time.Second / 400
	requestFrames   = 30
)

var (
	requestMedian = figure{Name: "Do in a request, 400 calls/s: p50", Unit: "ms", Better: lower}
	requestTail   = figure{Name: "Do in a request, 400 calls/s: p99", Unit: "ms", Better: lower}
)

// requestCost measures one call in a service that is mostly idle.
func requestCost(ctx context.Context, b *bench, p peer) (_ []reading, err error) {
	l, err := p.tuned(b.redis.Addr())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	calls := int(b.settings.Window / requestInterval)
	warmUp := calls / 4
	took := make([]time.Duration, warmUp+calls)
	tick, done := time.Tick(requestInterval), make(chan error)
	for i := range took {
		<-tick
		ctx, cancel := context.WithCancel(ctx)
		stuck := time.AfterFunc(stopTimeout, cancel)
		go func() {
			name, start := "lock:orders:"+strconv.Itoa(i), time.Now()
			err := doUnderFrames(ctx, l, name, requestFrames)
			took[i] = time.Since(start)
			done <- err
		}()
		err := <-done
		stuck.Stop()
		cancel()
		if err != nil {
			return nil, err
		}
	}
	took = took[warmUp:]
	slices.Sort(took)
	return []reading{{requestMedian, quantile(took, 0.5)}, {requestTail, quantile(took, 0.99)}}, nil
}

// doUnderFrames calls do under that many stack frames, which stand for middleware.
//
//go:noinline
func doUnderFrames(ctx context.Context, l locker, name string, frames int) error {
	if frames == 0 {
		return do(ctx, l, name)
	}
	return doUnderFrames(ctx, l, name, frames-1)
}
