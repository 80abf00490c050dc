package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

// By default redislock does not wait. Here it polls every 100 ms, as in its own example
// of waiting. Among contending clients it polls every 20 ms, which makes it a stronger
// competitor.
var redislockPeer = peer{
	name:     "redislock",
	module:   "github.com/bsm/redislock",
	requests: []string{"evalsha"},
	open:     redislockPolling(100 * time.Millisecond),

	openTuned: redislockPolling(contendedPoll),
}

const contendedPoll = 20 * time.Millisecond

type redislockLocker struct {
	redis  redis.UniversalClient
	client *redislock.Client
	lease  time.Duration
	poll   time.Duration
}

func redislockPolling(every time.Duration) func(addr string, lease time.Duration) (locker, error) {
	return func(addr string, lease time.Duration) (locker, error) {
		rdb := newRedis(addr)
		return &redislockLocker{redis: rdb, client: redislock.New(rdb), lease: lease, poll: every}, nil
	}
}

func (l *redislockLocker) Named(name string) mutex {
	return &redislockMutex{locker: l, name: name}
}

func (l *redislockLocker) Close() error { return l.redis.Close() }

type redislockMutex struct {
	locker *redislockLocker
	name   string
	lock   *redislock.Lock
	until  time.Time
}

func (m *redislockMutex) Lock(ctx context.Context) (err error) {
	m.lock, err = m.locker.client.Obtain(ctx, m.name, m.locker.lease, &redislock.Options{
		RetryStrategy: redislock.LinearBackoff(m.locker.poll),
	})
	m.until = time.Now().Add(m.locker.lease)
	return err
}

func (m *redislockMutex) Unlock(ctx context.Context) error { return m.lock.Release(ctx) }

func (m *redislockMutex) Renew(ctx context.Context) error {
	until := time.Now().Add(m.locker.lease)
	if err := m.lock.Refresh(ctx, m.locker.lease, nil); err != nil {
		return err
	}
	m.until = until
	return nil
}

func (m *redislockMutex) Held() bool { return m.lock != nil && time.Now().Before(m.until) }

// A redislockPermit is one permit of a semaphore that consists of one lock per permit.
type redislockPermit struct {
	redislockMutex
	permits int
}

// Lock tries each of the locks in order, once per polling interval.
func (m *redislockPermit) Lock(ctx context.Context) (err error) {
	for {
		for i := range m.permits {
			m.until = time.Now().Add(m.locker.lease)
			m.lock, err = m.locker.client.Obtain(ctx, fmt.Sprint(m.name, ":", i), m.locker.lease, nil)
			if !errors.Is(err, redislock.ErrNotObtained) {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(m.locker.poll):
		}
	}
}
