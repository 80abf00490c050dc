package multilock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A plain lock serves one caller per 10 ms of work and two round trips, with three requests.
func TestContendersForOneGroupTakeTurns(t *testing.T) {
	redistest.QuickRows(t, "quorum_16|multi_on_one_server_16")
	t.Parallel()
	const plainPerSecond = 1000 / 12.0
	onOneServer := func(p groups.Process) holdfast.Lock { return p[0].MultiLock(p[0].RLock("a"), p[0].RLock("b")) }
	onEachServer := func(p groups.Process) holdfast.Lock { return p[0].MultiLock(p.Everywhere("orders")...) }
	for _, c := range []struct {
		name     string
		clients  int
		open     func(groups.Process) holdfast.Lock
		requests float64
	}{
		{"quorum", 16, groups.OpenQuorum, 11},
		{"quorum", 64, groups.OpenQuorum, 13}, // its turns are so rare that each has witnesses
		{"multi on each server", 16, onEachServer, 13},
		{"multi on each server", 64, onEachServer, 15},
		{"multi on one server", 16, onOneServer, 6},
		{"multi of a quorum lock", 16, func(p groups.Process) holdfast.Lock { return p[0].MultiLock(groups.OpenQuorum(p)) }, 11},
	} {
		redistest.RunVirtual(t, fmt.Sprint(c.name, " ", c.clients), func(t *testing.T) {
			if c.clients > 16 {
				redistest.Long(t)
			}
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			got := f.Measure(time.Duration(c.clients+16)*32*ms, f.StartContenders(c.clients, c.open))
			if got.PerSecond < 0.85*plainPerSecond || got.LeastShare < 0.5 || got.Requests > c.requests {
				t.Errorf("got %+v, want %.0f a second, half an even share and at most %v requests", got, 0.85*plainPerSecond, c.requests)
			}
		})
	}
}

// A waiting call checks each server about every 5 s, and a multi lock only one of them.
func TestAGroupWaitsCheaplyBehindALongHold(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		open      func(groups.Process) holdfast.Lock
		perMinute int64
	}{
		"quorum": {groups.OpenQuorum, 60},
		"multi":  {func(p groups.Process) holdfast.Lock { return p[0].MultiLock(p.Everywhere("orders")...) }, 20},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			for _, s := range f.Servers[1:] {
				s.Do(t.Context(), "HSET", "orders", "other:1", "1")
				s.Do(t.Context(), "EXPIRE", "orders", 3600)
			}
			f.KeepBusy(c.open(f.NewProcess()), ms)
			time.Sleep(10 * time.Second)
			before := f.RequestCount()
			time.Sleep(time.Minute)
			if got := f.RequestCount() - before; got > c.perMinute {
				t.Errorf("got %d requests in a minute, want at most %d", got, c.perMinute)
			}
		})
	}
}
