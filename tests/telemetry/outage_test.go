package telemetry

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const availableMessage = "holdfast: Redis is available again"

// loggedAt returns the times of the records with the given message.
func loggedAt(t *testing.T, log *fixture.Log, message string) (times []time.Time) {
	t.Helper()
	for _, line := range log.Lines(t, message) {
		at, err := time.Parse(time.RFC3339Nano, fmt.Sprint(line["time"]))
		if err != nil {
			t.Fatal(err)
		}
		times = append(times, at)
	}
	return times
}

// A service has a standby, a fair waiter and an observer, and locks an order twice a second.
// Its connections hang, and stay dead after the outage, whose length shifts the end against
// the timeouts.
func TestAnOutageIsLoggedWhileItLastsAndItsEndOnce(t *testing.T) {
	for length := 4 * time.Second; length <= 10*time.Second; length += 750 * time.Millisecond {
		wait := 2 * time.Second
		if length%time.Second == 0 {
			wait = 300 * time.Millisecond // no single call fails for a second
		}
		fixture.InBubble(t, func(v *fixture.Bubble) {
			var log fixture.Log
			l, other := v.NewLink(holdfast.WithLogger(log.Logger())), v.NewLink().Client
			ctx, cancel := context.WithCancel(context.Background())
			var callers sync.WaitGroup
			for _, kind := range fixture.SingleKinds[:2] {
				if _, err := kind.Lock(other, kind.Name).Lock(ctx); err != nil {
					v.Fatal(err)
				}
				callers.Go(func() { _, _ = kind.Lock(l.Client, kind.Name).Lock(ctx) })
			}
			callers.Go(func() {
				for range holdfast.Observe(ctx, l.Client.RLock("rlock")) {
				}
			})
			var ended, resumed atomic.Pointer[time.Time]
			order := func(context.Context) error {
				if now := time.Now(); ended.Load() != nil {
					resumed.CompareAndSwap(nil, &now)
				}
				return nil
			}
			callers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					callers.Go(func() { _ = l.Client.RLock(fmt.Sprint("orders:", i)).Do(ctx, order, holdfast.WithWait(wait)) })
					time.Sleep(500 * time.Millisecond)
				}
			})
			for outage := 1; outage <= 2; outage++ {
				time.Sleep(7 * time.Second)
				began := time.Now()
				l.DropScripts.Store(true)
				time.Sleep(length)
				l.DropScripts.Store(false)
				now := time.Now()
				resumed.Store(nil)
				ended.Store(&now)
				time.Sleep(20 * time.Second)
				ended.Store(nil)

				warnings := slices.DeleteFunc(loggedAt(v.T, &log, fixture.UnavailableMessage), began.After)
				if len(warnings) == 0 || warnings[0].Sub(began) > 3*time.Second || warnings[len(warnings)-1].After(*resumed.Load()) {
					v.Errorf("outage of %v from %v: got warnings at %v, want one within 3 s, and none after locking resumed at %v",
						length, began, warnings, resumed.Load())
				}
				recoveries := loggedAt(v.T, &log, availableMessage)
				if len(recoveries) != outage || recoveries[outage-1].Before(now) || recoveries[outage-1].After(*resumed.Load()) {
					v.Errorf("outage %d of %v: got recoveries at %v, want one for each, when locking resumed at %v",
						outage, length, recoveries, resumed.Load())
				}
			}
			cancel()
			callers.Wait()
		})
	}
}

// Only some servers fail, and the others keep serving the clients' other locks.
func TestRecoveryIsLoggedForTheServerThatFailed(t *testing.T) {
	for _, kind := range []string{"multi", "red", "multi of red"} {
		fixture.WithKind(t, kind, func(s *fixture.ThreeServers) {
			s.Links[1].DropScripts.Store(true)
			s.Links[2].DropScripts.Store(true)
			var caller sync.WaitGroup
			caller.Go(func() { _ = s.Lock.Do(context.Background(), func(context.Context) error { return nil }) })
			for range 30 {
				s.Unlock(s.Acquire(s.Links[0].Client.RLock("other")))
				time.Sleep(time.Second)
			}
			if warnings, recoveries := unavailableLines(s), s.Logs.Lines(s, availableMessage); len(warnings) == 0 || len(recoveries) > 0 {
				s.Errorf("%s, during the outage: got %v and %v, want only warnings", kind, warnings, recoveries)
			}
			s.DropScripts(false)
			caller.Wait()
			time.Sleep(time.Minute)
			if got := s.Logs.Lines(s, availableMessage); len(got) != 1 {
				s.Errorf("%s: got %v, want one recovery", kind, got)
			}
		})
	}
}

// Queries succeed while the server refuses writes or has a recovery delay, and so do the
// requests to the one working server of a quorum lock.
func TestRecoveryIsLoggedOnlyWhenLocksAreGrantedAgain(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"recovery delay", "NOREPLICAS", "NOREPLICAS in a quorum"} {
		redistest.RunVirtual(t, cause, func(t *testing.T) {
			var log fixture.Log
			logger, z, minReplicas := holdfast.WithLogger(log.Logger()), fixture.New(t), 1
			client := z.DirectClient(logger)
			lock, refusing := client.RLock("orders"), []*fixture.Env{z}
			switch cause {
			case "recovery delay":
				lock, minReplicas = z.DirectClient(logger, holdfast.WithRecoveryDelay(30*time.Second)).RLock("orders"), 0
			case "NOREPLICAS in a quorum":
				refusing = []*fixture.Env{fixture.New(t), fixture.New(t)}
				lock = client.RedLock(lock, refusing[0].DirectClient(logger).RLock("orders"), refusing[1].DirectClient(logger).RLock("orders"))
			}
			for _, server := range refusing {
				server.Exec("CONFIG", "SET", "min-replicas-to-write", minReplicas)
			}
			var caller sync.WaitGroup
			caller.Go(func() { _ = lock.Do(context.Background(), func(context.Context) error { return nil }) })
			for range 12 {
				if _, err := lock.IsLocked(z.Ctx()); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
			}
			if warnings, recoveries := log.Lines(t, fixture.UnavailableMessage), log.Lines(t, availableMessage); len(warnings) == 0 || len(recoveries) > 0 {
				t.Errorf("before the recovery: got %v and %v, want only warnings", warnings, recoveries)
			}
			for _, server := range refusing {
				server.Exec("CONFIG", "SET", "min-replicas-to-write", 0)
			}
			caller.Wait()
			time.Sleep(time.Second) // lets the last member of a quorum reply
			if got := log.Lines(t, availableMessage); len(got) != 1 {
				t.Errorf("got %v, want one recovery", got)
			}
		})
	}
}
