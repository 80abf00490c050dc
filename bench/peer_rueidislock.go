package main

import (
	"context"
	"strings"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

// KeyMajority and NoLoopTracking follow the recommendation of rueidislock's README for
// one server with Redis 7.0.5 or later. By default it renews at half of the lease.
var rueidislockPeer = peer{
	name:     "rueidislock",
	module:   "github.com/redis/rueidis",
	renews:   true,
	requests: []string{"evalsha"},
	open:     func(addr string, lease time.Duration) (locker, error) { return openRueidislock(addr, lease, 0) },

	// With the default timeout of 20 ms per attempt, callers get stuck on a busy machine.
	openTuned: func(addr string, lease time.Duration) (locker, error) {
		return openRueidislock(addr, lease, 5*time.Second)
	},
}

type rueidislockLocker struct{ locker rueidislock.Locker }

func openRueidislock(addr string, lease, tryNextAfter time.Duration) (locker, error) {
	l, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption:   rueidis.ClientOption{InitAddress: strings.Split(addr, ",")},
		KeyValidity:    lease,
		TryNextAfter:   tryNextAfter,
		KeyMajority:    1,
		NoLoopTracking: true,
	})
	if err != nil {
		return nil, err
	}
	return &rueidislockLocker{l}, nil
}

func (l *rueidislockLocker) Named(name string) mutex {
	return &rueidislockMutex{locker: l.locker, name: name}
}

func (l *rueidislockLocker) Close() error {
	l.locker.Close()
	return nil
}

type rueidislockMutex struct {
	locker rueidislock.Locker
	name   string
	hold   context.Context
	cancel context.CancelFunc
}

func (m *rueidislockMutex) Lock(ctx context.Context) (err error) {
	m.hold, m.cancel, err = m.locker.WithContext(ctx, m.name)
	return err
}

// Unlock ignores ctx. cancel returns once Redis has replied.
func (m *rueidislockMutex) Unlock(context.Context) error {
	m.cancel()
	return nil
}

func (m *rueidislockMutex) Held() bool { return m.hold != nil && m.hold.Err() == nil }
