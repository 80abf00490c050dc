package holdfasttest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// valueKinds create the lock types that support values.
var valueKinds = map[string]func(*holdfast.Client, ...holdfast.LockOption) holdfast.Lock{
	"plain":  func(c *holdfast.Client, o ...holdfast.LockOption) holdfast.Lock { return c.RLock("a", o...) },
	"fair":   func(c *holdfast.Client, o ...holdfast.LockOption) holdfast.Lock { return c.FairLock("a", o...) },
	"fenced": func(c *holdfast.Client, o ...holdfast.LockOption) holdfast.Lock { return c.FencedLock("a", o...) },
	"write": func(c *holdfast.Client, o ...holdfast.LockOption) holdfast.Lock {
		return c.ReadWriteLock("a", o...).WriteLock()
	},
}

// observe observes lock until its client is closed. In a bubble, latest returns the last
// state, without letting time pass.
func observe(lock holdfast.Lock) (latest func() holdfast.Holder) {
	states := make(chan holdfast.Holder, 100)
	go func() { // ends with the client
		for holder, err := range holdfast.Observe(context.Background(), lock) {
			if err == nil {
				states <- holder
			}
		}
	}()
	last := holdfast.Holder{Owner: "no state yet"}
	return func() holdfast.Holder {
		for synctest.Wait(); len(states) > 0; synctest.Wait() {
			last = <-states
		}
		return last
	}
}

func TestObserversSeeLoseAndBusyImmediately(t *testing.T) {
	for name, newLock := range valueKinds {
		virtual(t, name, func(t *testing.T) {
			client := holdfasttest.NewClient(t)
			lock := newLock(client, holdfast.WithValue("host-1"))
			latest := observe(newLock(holdfasttest.NewPeer(t, client)))
			wantHolder := func(after string, want holdfast.Holder) {
				t.Helper()
				if got := latest(); got != want {
					t.Fatalf("after %s: got %+v, want %+v", after, got, want)
				}
			}
			wantHolder("the start", holdfast.Holder{})

			leader := holdfast.Holder{Owner: must(lock.Lock(t.Context())).Owner(), Value: "host-1"}
			wantHolder("Lock", leader)
			time.Sleep(5 * time.Minute)
			if got, err := holdfast.HolderOf(t.Context(), lock); got != leader || err != nil {
				t.Errorf("HolderOf after several leases: got %+v, %v, want %+v", got, err, leader)
			}
			holdfasttest.Lose(t, lock)
			wantHolder("Lose", holdfast.Holder{})
			if holdfasttest.HasValueKey(t, client, "a") {
				t.Error("after Lose: got a value key, want none")
			}

			free := holdfasttest.Busy(t, lock)
			if got := latest(); got.Owner == "" || got.Value != "" {
				t.Errorf("after Busy: got %+v, want another owner without a value", got)
			}
			free()
			wantHolder("free", holdfast.Holder{})
		})
	}
}

func TestObserversContinueAfterAnOutage(t *testing.T) {
	virtual(t, "plain", func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		lock := client.RLock("a", holdfast.WithValue("host-1"))
		must(lock.Lock(t.Context()))
		latest := observe(lock)
		latest()
		holdfasttest.Down(t, client)
		holdfasttest.Lose(t, lock)
		time.Sleep(time.Minute)
		if got := latest(); got.Value != "host-1" {
			t.Errorf("during the outage: got %+v, want the last known holder", got)
		}
		holdfasttest.Up(t, client)
		time.Sleep(500 * time.Millisecond)
		if got := latest(); got != (holdfast.Holder{}) {
			t.Errorf("after Up: got %+v, want a free lock", got)
		}
	})
}

func TestTheLeakCheckIgnoresValuesAndObservers(t *testing.T) {
	r := record(func(t testing.TB) {
		client := holdfasttest.NewClient(t)
		value := holdfast.WithValue("1")
		must(client.RLock("leaked", value).Lock(context.Background()))
		forced := client.RLock("forced", value)
		must(forced.Lock(context.Background()))
		_, _ = forced.ForceUnlock(context.Background())
		observe(forced)
	})
	wantFailures(t, r, `leaked a hold of "leaked"`)
}
