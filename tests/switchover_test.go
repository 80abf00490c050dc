package tests

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// resumeLimit is how soon service resumes after a client has reached the new master.
const resumeLimit = 3 * time.Second

// A switchover is a planned failover behind a moving endpoint, in virtual time, where
// replication does not work. The successor gets a copy of the data instead. Package
// failover has the tests with real replicas.
type switchover struct {
	*hazard
	successor *redistest.Server
}

func newSwitchover(t *testing.T) *switchover {
	return &switchover{hazard: newHazard(t), successor: redistest.Start(t)}
}

// copyScript dumps all keys atomically, as name, TTL and value.
const copyScript = `local all = {}
for _, key in ipairs(redis.call('KEYS', '*')) do
  all[#all + 1] = {key, math.max(redis.call('PTTL', key), 0), redis.call('DUMP', key)}
end
return all`

// promote makes the successor a former replica with the current data. Later writes are lost.
func (s *switchover) promote() {
	s.Helper()
	host, port, _ := net.SplitHostPort(s.successor.Addr()) // it must not contact another server
	s.onSuccessor("REPLICAOF", host, port)
	s.onSuccessor("REPLICAOF", "NO", "ONE")
	s.copyData()
}

func (s *switchover) copyData() {
	s.Helper()
	all, err := s.server.Do(s.ctx(), "EVAL", copyScript, 0).Slice()
	if err != nil {
		s.Fatal(err)
	}
	for _, key := range all {
		s.onSuccessor(append([]any{"RESTORE"}, key.([]any)...)...)
	}
}

func (s *switchover) onSuccessor(args ...any) {
	s.Helper()
	if err := s.successor.Do(s.ctx(), args...).Err(); err != nil {
		s.Fatal(err)
	}
}

// moveEndpoint redirects the endpoint, and lets the application of s.client reach the new
// master with a command of its own.
func (s *switchover) moveEndpoint() {
	s.Helper()
	s.proxy.Redirect(s.successor.Addr())
	s.server = s.successor
	if err := s.rdb.Ping(s.ctx()).Err(); err != nil {
		s.Fatal(err)
	}
}

func (s *switchover) newProcess() *holdfast.Client { return s.newClient(s.dial(s.proxy.Addr())) }

// A switchoverKind acquires something that excludes the kind's contender.
type switchoverKind struct {
	name          string
	hold, contend func(context.Context, *holdfast.Client) (holdfast.Hold, error)
}

func switchoverKinds() []switchoverKind {
	type acquire = func(context.Context, *holdfast.Client) (holdfast.Hold, error)
	lock := func(of func(*holdfast.Client) holdfast.Lock) acquire {
		return func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) { return of(c).Lock(ctx) }
	}
	same := func(name string, a acquire) switchoverKind { return switchoverKind{name, a, a} }
	read := lock(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock("orders").ReadLock() })
	write := lock(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock("orders").WriteLock() })
	return []switchoverKind{
		same("plain", lock(func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") })),
		same("fair", lock(func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders") })),
		same("fenced", lock(func(c *holdfast.Client) holdfast.Lock { return c.FencedLock("orders") })),
		same("write", write),
		{"read against write", read, write},
		same("multi", lock(func(c *holdfast.Client) holdfast.Lock {
			return c.MultiLock(c.RLock("orders"), c.FairLock("stock"))
		})),
		same("semaphore", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.Semaphore("orders", holdfast.WithInitialPermits(3)).Acquire(ctx, 2)
		}),
		same("permit semaphore", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(ctx, 2)
		}),
	}
}

func (s *switchover) must(h holdfast.Hold, err error) holdfast.Hold {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
	return h
}

// wantResumed fails the test unless acquire succeeds within resumeLimit.
func (s *switchover) wantResumed(acquire func(context.Context, *holdfast.Client) (holdfast.Hold, error)) {
	s.Helper()
	began := time.Now()
	h := s.must(acquire(s.ctx(), s.direct()))
	if took := time.Since(began); took > resumeLimit {
		s.Errorf("acquired on the new master after %v, want at most %v", took, resumeLimit)
	}
	s.mustUnlock(h)
}

func TestSwitchoverAFormerHolderRepeatsItsRelease(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			h := s.must(k.hold(s.ctx(), s.client))
			s.promote()
			s.mustUnlock(h)
			time.Sleep(2 * time.Second)
			s.moveEndpoint()
			s.wantResumed(k.contend)
		})
	}
}

func TestSwitchoverRepeatsReleasesThatWereNotMadeByUnlock(t *testing.T) {
	t.Parallel()
	plain, permits := switchoverKinds()[0], switchoverKinds()[7]
	redistest.RunVirtual(t, "rollback of an Unlock without a reply", func(t *testing.T) {
		s := newSwitchover(t)
		h := s.mustLock(s.lock)
		s.promote()
		s.spoilAll("rlock.release", faultproxy.DropRequest)
		if err := h.Unlock(s.ctx()); !errors.Is(err, holdfast.ErrUnavailable) {
			t.Fatalf("Unlock: got %v, want ErrUnavailable", err)
		}
		s.proxy.Decide(nil)
		redistest.Eventually(t, 10*time.Second, "the rollback", func() bool { return !s.exists("orders") })
		time.Sleep(time.Second)
		s.moveEndpoint()
		s.wantResumed(plain.contend)
	})
	redistest.RunVirtual(t, "permits by ID", func(t *testing.T) {
		s := newSwitchover(t)
		holder, crash := s.crashable()
		h := s.must(permits.hold(s.ctx(), holder))
		crash()
		s.promote()
		if err := s.client.PermitSemaphore("orders").Release(s.ctx(), strings.Split(h.Owner(), ",")...); err != nil {
			t.Fatal(err)
		}
		s.moveEndpoint()
		s.wantResumed(permits.contend)
	})
}

// The new master also has outdated queue entries, and lacks the hold that is open when
// the endpoint moves.
func TestSwitchoverClientsThatTakeTurnsContinue(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			ctx, cancel := context.WithCancel(t.Context())
			var workers sync.WaitGroup
			defer workers.Wait()
			defer cancel()
			turns := make(chan struct{}, 1)
			for i := range 4 {
				client, acquire := s.newProcess(), k.hold
				if i%2 == 1 {
					acquire = k.contend
				}
				workers.Go(func() {
					for ctx.Err() == nil {
						if h, err := acquire(ctx, client); err == nil {
							select {
							case turns <- struct{}{}:
							default:
							}
							time.Sleep(130 * time.Millisecond)
							_ = h.Unlock(ctx) // the hold that spans the switchover is lost
						}
					}
				})
			}
			time.Sleep(time.Second)
			s.promote()
			time.Sleep(time.Second)
			s.moveEndpoint()
			for began := time.Now(); time.Since(began) < 4*time.Second; {
				redistest.Await(t, resumeLimit, "the next turn", turns)
			}
		})
	}
}

// On the new master, the former holder is still waiting at the head of the queue.
func TestSwitchoverALostHoldLeavesNoQueueEntry(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			first := s.must(k.hold(s.ctx(), s.client))
			acquired := make(chan error)
			go func() {
				_, err := k.contend(s.ctx(), s.client)
				acquired <- err
			}()
			time.Sleep(100 * time.Millisecond)
			s.promote()
			s.mustUnlock(first)
			if err := <-acquired; err != nil {
				t.Fatal(err)
			}
			s.moveEndpoint()
			s.wantResumed(k.hold)
		})
	}
}

func TestSwitchoverReturnsNoPermitTwice(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds()[6:] {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			s.mustUnlock(s.must(k.hold(s.ctx(), s.client))) // this release is replicated
			h := s.must(k.hold(s.ctx(), s.client))
			s.promote()
			s.mustUnlock(h)
			s.moveEndpoint()
			time.Sleep(resumeLimit)
			if free, err := s.server.Do(s.ctx(), "GET", "orders").Int(); free != 3 || err != nil {
				t.Errorf("free permits: got %d, %v; want 3", free, err)
			}
		})
	}
}

func TestSwitchoverKeepsAMinimumHoldTime(t *testing.T) {
	t.Parallel()
	const minHold = 10 * time.Second
	for name, replicated := range map[string]bool{"Unlock lost": false, "Unlock replicated": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchover(t)
			began := time.Now()
			h := s.mustLock(s.lock, holdfast.WithMinHold(minHold))
			if !replicated {
				s.promote()
			}
			s.mustUnlock(h)
			if replicated {
				s.promote()
			}
			s.moveEndpoint()
			s.mustUnlock(s.mustLock(s.direct().RLock("orders")))
			if took := time.Since(began); took < minHold || took > minHold+slack {
				t.Errorf("the next holder acquired after %v, want %v", took, minHold)
			}
		})
	}
}

// The recipient trusts the lock until it notices the failover, so the lock must not be
// freed, and the token must not become valid again.
func TestSwitchoverDoesNotRepeatATransfer(t *testing.T) {
	t.Parallel()
	for name, duplicated := range map[string]bool{"plain": false, "with a rollback": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchover(t)
			rdb := s.dial(s.proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 2 * time.Second })
			s.rdb, s.lock = rdb, s.newClient(rdb).RLock("orders")
			if duplicated { // an unconfirmed acquire is rolled back after the transfer
				s.spoil(faultproxy.DelayReply(time.Second))
			}
			h := s.mustLock(s.lock)
			s.promote()
			token, err := holdfast.GiveAway(s.ctx(), h, 0)
			if err != nil {
				t.Fatal(err)
			}
			recipient := s.must(holdfast.TakeUp(s.ctx(), s.other, token))
			defer s.mustUnlock(recipient)
			time.Sleep(2 * time.Second) // the rollback ends
			s.moveEndpoint()
			time.Sleep(resumeLimit)
			s.wantCount(h, "1")
			if _, err := holdfast.TakeUp(s.ctx(), s.direct().RLock("orders"), token); err == nil {
				t.Error("the token was accepted a second time")
			}
		})
	}
}

func TestSwitchoverALostHoldEndsBeforeTheLockIsFreed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		first := s.mustLock(s.lock)
		s.promote()
		s.mustUnlock(first)
		rdb := s.dial(s.proxy.Addr())
		second := s.mustLock(s.newClient(rdb).RLock("orders"))
		s.moveEndpoint()
		time.Sleep(300 * time.Millisecond)
		if err := rdb.Ping(s.ctx()).Err(); err != nil {
			t.Fatal(err)
		}
		defer s.mustUnlock(s.mustLock(s.direct().RLock("orders")))
		if err := second.Err(); !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("the hold from the old master, when the next one began: got %v, want ErrLost", err)
		}
	})
}

// The new master cannot verify a hold until it accepts writes, which is also when the
// repetitions succeed.
func TestSwitchoverALostHoldEndsBeforeTheLockIsFreedAfterRefusedWrites(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, info    string
		refuse, allow []any
	}{
		{"NOREPLICAS", "+info", []any{"CONFIG", "SET", "min-replicas-to-write", 1}, []any{"CONFIG", "SET", "min-replicas-to-write", 0}},
		{"READONLY without INFO", "-info", nil, []any{"REPLICAOF", "NO", "ONE"}},
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			s := newSwitchover(t)
			first := s.mustLock(s.lock)
			s.promote()
			s.mustUnlock(first)
			rdb := s.dial(s.proxy.Addr())
			second := s.mustLock(s.newClient(rdb).RLock("orders"))
			refuse := c.refuse
			if refuse == nil { // its own replica, which never synchronizes
				host, port, _ := net.SplitHostPort(s.successor.Addr())
				refuse = []any{"REPLICAOF", host, port}
			}
			for _, command := range [][]any{{"ACL", "SETUSER", "default", c.info}, refuse} {
				if err := s.successor.Do(s.ctx(), command...).Err(); err != nil {
					t.Fatal(err)
				}
			}
			s.moveEndpoint()
			if err := rdb.Ping(s.ctx()).Err(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3200 * time.Millisecond)
			s.redis(c.allow...)
			s.wantResumed(switchoverKinds()[0].contend)
			if err := second.Err(); !errors.Is(err, holdfast.ErrLost) {
				t.Errorf("the hold from the old master, after the next one: got %v, want ErrLost", err)
			}
		})
	}
}

func TestSwitchoverMovesSubscriptionsAtTheFirstFailover(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		s.wantSubscriptionsToMove(s.promote, 0)
	})
}

// Only the changed replication ID reveals a successor that has never been a replica.
func TestSwitchoverMovesSubscriptionsToARestoredServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		s.wantSubscriptionsToMove(s.copyData, 1)
	})
}

// wantSubscriptionsToMove moves a DNS name, which leaves existing connections on the old
// master. The new master has no queue entry of the waiter, and would not reach it anyway.
// Before that, the waiter's pool loses its connections the given number of times.
func (s *switchover) wantSubscriptionsToMove(prepareSuccessor func(), earlierResets int) {
	var addr atomic.Value
	addr.Store(s.server.Addr())
	dial := s.rdb.Options().Dialer
	rdb := s.dial(s.server.Addr(), func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dial(ctx, network, addr.Load().(string))
		}
	})
	ping := func() {
		if err := rdb.Ping(s.ctx()).Err(); err != nil {
			s.Fatal(err)
		}
	}
	h := s.mustLock(s.client.FairLock("orders"))
	prepareSuccessor()
	client := s.newClient(rdb)
	for range earlierResets {
		s.mustUnlock(s.mustLock(client.RLock("other")))
		s.redis("CLIENT", "KILL", "TYPE", "normal")
		ping()
		time.Sleep(resumeLimit)
	}
	acquired := make(chan error, 1)
	waiter, ctx := client.FairLock("orders"), s.ctx()
	go func() { acquired <- waiter.Do(ctx, func(context.Context) error { return nil }) }()
	time.Sleep(100 * time.Millisecond)
	addr.Store(s.successor.Addr())
	s.redis("CLIENT", "KILL", "TYPE", "normal")
	s.moveEndpoint()
	ping()
	s.mustUnlock(h)
	if err := redistest.Await(s.T, resumeLimit, "the waiter", acquired); err != nil {
		s.Error(err)
	}
}

// countScripts returns how many of the server's commands contain the script's name.
func countScripts(lines []string, name string) (n int) {
	for _, line := range lines {
		if !strings.HasPrefix(line, "lua ") && strings.Contains(line, `"`+name) {
			n++
		}
	}
	return n
}

func TestWatchingForAFailoverSendsNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		z.mustUnlock(z.mustLock(z.lock))
		commands := z.server.Monitor(t)
		time.Sleep(2 * time.Minute)
		if got := commands(); len(got) > 0 {
			t.Errorf("got commands %q, want none", got)
		}
	})
}

func TestAPoolThatReplacesConnectionsCausesFewRepetitions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, info string
		want       int
	}{
		{"with INFO", "+info", 1},    // the first symptom has no ID to compare with
		{"without INFO", "-info", 5}, // three, and then one every 20 s
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			z := newHazard(t)
			if err := z.server.Do(z.ctx(), "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", c.info).Err(); err != nil {
				t.Fatal(err)
			}
			rdb := z.dial(z.server.Addr(), func(o *redis.Options) {
				o.Username, o.Password, o.ConnMaxLifetime = "app", "secret", 500*time.Millisecond
			})
			z.mustUnlock(z.mustLock(z.newClient(rdb).RLock("orders")))
			commands := z.server.Monitor(t)
			for range 55 {
				time.Sleep(time.Second)
				if err := rdb.Ping(z.ctx()).Err(); err != nil {
					t.Fatal(err)
				}
			}
			if got := countScripts(commands(), "rlock.release"); got != c.want {
				t.Errorf("got %d repetitions, want %d", got, c.want)
			}
		})
	}
}

func TestSwitchoverFindsALostReleaseAmongManyLaterOnes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		h := s.mustLock(s.lock)
		s.promote()
		s.mustUnlock(h)
		var workers sync.WaitGroup
		for i := range 200 {
			workers.Go(func() {
				for j := range 50 {
					lock := s.client.RLock(fmt.Sprint("order:", i, ":", j))
					if err := lock.Do(t.Context(), func(context.Context) error { return nil }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		workers.Wait()
		s.moveEndpoint()
		s.wantResumed(switchoverKinds()[0].contend)
	})
}
