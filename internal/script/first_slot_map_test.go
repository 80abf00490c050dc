package script

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
)

// coldTopology returns the Topology of a cluster client whose slot map is empty, and
// comes after delay unless err is set.
func coldTopology(t *testing.T, delay time.Duration, err error) *Topology {
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{"127.0.0.1:1"}, // never dialed
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			time.Sleep(delay)
			return nil, err
		},
	})
	t.Cleanup(func() {
		time.Sleep(time.Hour) // for the loads and the timers of go-redis
		_ = rdb.Close()
	})
	return newTopology(rdb)
}

// loadingTopology is coldTopology after the early calls have been made.
func loadingTopology(t *testing.T, delay time.Duration, err error) *Topology {
	topology := coldTopology(t, delay, err)
	for range earlyCalls {
		wantWait(t, topology.AwaitSlots(t.Context(), nil), 0)
	}
	return topology
}

func wantWait(t *testing.T, got, want time.Duration) {
	t.Helper()
	if got != want {
		t.Errorf("got a wait of %v, want %v", got, want)
	}
}

// Such a burst ends sooner if its calls open their connections in parallel.
func TestAHundredFirstCallsDoNotWaitForTheSlotMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topology := coldTopology(t, 30*time.Millisecond, nil)
		for range 100 {
			wantWait(t, topology.AwaitSlots(t.Context(), nil), 0)
		}
	})
}

func TestTheWaitForTheFirstSlotMapEndsWithItsLoad(t *testing.T) {
	for name, test := range map[string]struct {
		delay, want time.Duration
		wantLater   time.Duration // in the next burst
		err         error
	}{
		"success": {delay: 30 * time.Millisecond, want: 30 * time.Millisecond},
		"failure": {delay: 30 * time.Millisecond, want: 30 * time.Millisecond, wantLater: 30 * time.Millisecond, err: errors.New("no route")},
		"hang":    {delay: time.Minute, want: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				topology := loadingTopology(t, test.delay, test.err)
				var wg sync.WaitGroup
				for range 100 {
					wg.Go(func() { wantWait(t, topology.AwaitSlots(t.Context(), nil), test.want) })
				}
				wg.Wait()
				for range earlyCalls {
					wantWait(t, topology.AwaitSlots(t.Context(), nil), 0)
				}
				wantWait(t, topology.AwaitSlots(t.Context(), nil), test.wantLater)
			})
		})
	}
}

func TestTheWaitForAHungSlotMapCanEndEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const after = 100 * time.Millisecond
		topology := loadingTopology(t, time.Minute, nil)

		ctx, cancel := context.WithTimeout(t.Context(), after)
		defer cancel()
		wantWait(t, topology.AwaitSlots(ctx, nil), after)

		stop := make(chan struct{})
		time.AfterFunc(after, func() { close(stop) })
		wantWait(t, topology.AwaitSlots(t.Context(), stop), after)

		time.AfterFunc(after, topology.noteSlotsKnown) // an early call has succeeded
		wantWait(t, topology.AwaitSlots(t.Context(), nil), after)
	})
}
