package replication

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// resumeLimit is how soon service resumes after a client has reached the new master.
const resumeLimit = 3 * time.Second

// A switchover is a planned failover behind a moving endpoint, in virtual time, where
// replication does not work. The successor gets a copy of the data instead. Package
// failover has the tests with real replicas.
type switchover struct {
	*fixture.Env
	successor *redistest.Server
}

func newSwitchover(t *testing.T) *switchover {
	return &switchover{Env: fixture.New(t), successor: redistest.Start(t)}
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
	all, err := s.Server.Do(s.Ctx(), "EVAL", copyScript, 0).Slice()
	if err != nil {
		s.Fatal(err)
	}
	for _, key := range all {
		s.onSuccessor(append([]any{"RESTORE"}, key.([]any)...)...)
	}
}

func (s *switchover) onSuccessor(args ...any) {
	s.Helper()
	if err := s.successor.Do(s.Ctx(), args...).Err(); err != nil {
		s.Fatal(err)
	}
}

// moveEndpoint redirects the endpoint, and lets the application of s.client reach the new
// master with a command of its own.
func (s *switchover) moveEndpoint() {
	s.Helper()
	s.Proxy.Redirect(s.successor.Addr())
	s.Server = s.successor
	if err := s.RDB.Ping(s.Ctx()).Err(); err != nil {
		s.Fatal(err)
	}
}

func (s *switchover) newProcess() *holdfast.Client { return s.NewClient(s.Dial(s.Proxy.Addr())) }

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
	h := s.must(acquire(s.Ctx(), s.DirectClient()))
	if took := time.Since(began); took > resumeLimit {
		s.Errorf("acquired on the new master after %v, want at most %v", took, resumeLimit)
	}
	s.MustUnlock(h)
}

func TestSwitchoverAFormerHolderRepeatsItsRelease(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			h := s.must(k.hold(s.Ctx(), s.Client))
			s.promote()
			s.MustUnlock(h)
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
		h := s.MustLock(s.Lock)
		s.promote()
		s.InjectFaults("rlock.release", faultproxy.DropRequest)
		if err := h.Unlock(s.Ctx()); !errors.Is(err, holdfast.ErrUnavailable) {
			t.Fatalf("Unlock: got %v, want ErrUnavailable", err)
		}
		s.Proxy.Decide(nil)
		redistest.Eventually(t, 10*time.Second, "the rollback", func() bool { return !s.Exists("orders") })
		time.Sleep(time.Second)
		s.moveEndpoint()
		s.wantResumed(plain.contend)
	})
	redistest.RunVirtual(t, "permits by ID", func(t *testing.T) {
		s := newSwitchover(t)
		holder, crash := s.CrashableClient()
		h := s.must(permits.hold(s.Ctx(), holder))
		crash()
		s.promote()
		if err := s.Client.PermitSemaphore("orders").Release(s.Ctx(), strings.Split(h.Owner(), ",")...); err != nil {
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
			first := s.must(k.hold(s.Ctx(), s.Client))
			acquired := make(chan error)
			go func() {
				_, err := k.contend(s.Ctx(), s.Client)
				acquired <- err
			}()
			time.Sleep(100 * time.Millisecond)
			s.promote()
			s.MustUnlock(first)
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
			s.MustUnlock(s.must(k.hold(s.Ctx(), s.Client))) // this release is replicated
			h := s.must(k.hold(s.Ctx(), s.Client))
			s.promote()
			s.MustUnlock(h)
			s.moveEndpoint()
			time.Sleep(resumeLimit)
			if free, err := s.Server.Do(s.Ctx(), "GET", "orders").Int(); free != 3 || err != nil {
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
			h := s.MustLock(s.Lock, holdfast.WithMinHold(minHold))
			if !replicated {
				s.promote()
			}
			s.MustUnlock(h)
			if replicated {
				s.promote()
			}
			s.moveEndpoint()
			s.MustUnlock(s.MustLock(s.DirectClient().RLock("orders")))
			if took := time.Since(began); took < minHold || took > minHold+fixture.Slack {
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
			rdb := s.Dial(s.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 2 * time.Second })
			s.RDB, s.Lock = rdb, s.NewClient(rdb).RLock("orders")
			if duplicated { // an unconfirmed acquire is rolled back after the transfer
				s.InjectFault(faultproxy.DelayReply(time.Second))
			}
			h := s.MustLock(s.Lock)
			s.promote()
			token, err := holdfast.GiveAway(s.Ctx(), h, 0)
			if err != nil {
				t.Fatal(err)
			}
			recipient := s.must(holdfast.TakeUp(s.Ctx(), s.Other, token))
			defer s.MustUnlock(recipient)
			time.Sleep(2 * time.Second) // the rollback ends
			s.moveEndpoint()
			time.Sleep(resumeLimit)
			s.WantCount(h, "1")
			if _, err := holdfast.TakeUp(s.Ctx(), s.DirectClient().RLock("orders"), token); err == nil {
				t.Error("the token was accepted a second time")
			}
		})
	}
}

func TestSwitchoverALostHoldEndsBeforeTheLockIsFreed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		first := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(first)
		rdb := s.Dial(s.Proxy.Addr())
		second := s.MustLock(s.NewClient(rdb).RLock("orders"))
		s.moveEndpoint()
		time.Sleep(300 * time.Millisecond)
		if err := rdb.Ping(s.Ctx()).Err(); err != nil {
			t.Fatal(err)
		}
		defer s.MustUnlock(s.MustLock(s.DirectClient().RLock("orders")))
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
			first := s.MustLock(s.Lock)
			s.promote()
			s.MustUnlock(first)
			rdb := s.Dial(s.Proxy.Addr())
			second := s.MustLock(s.NewClient(rdb).RLock("orders"))
			refuse := c.refuse
			if refuse == nil { // its own replica, which never synchronizes
				host, port, _ := net.SplitHostPort(s.successor.Addr())
				refuse = []any{"REPLICAOF", host, port}
			}
			for _, command := range [][]any{{"ACL", "SETUSER", "default", c.info}, refuse} {
				if err := s.successor.Do(s.Ctx(), command...).Err(); err != nil {
					t.Fatal(err)
				}
			}
			s.moveEndpoint()
			if err := rdb.Ping(s.Ctx()).Err(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3200 * time.Millisecond)
			s.Exec(c.allow...)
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
	addr.Store(s.Server.Addr())
	dial := s.RDB.Options().Dialer
	rdb := s.Dial(s.Server.Addr(), func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dial(ctx, network, addr.Load().(string))
		}
	})
	ping := func() {
		if err := rdb.Ping(s.Ctx()).Err(); err != nil {
			s.Fatal(err)
		}
	}
	h := s.MustLock(s.Client.FairLock("orders"))
	prepareSuccessor()
	client := s.NewClient(rdb)
	for range earlierResets {
		s.MustUnlock(s.MustLock(client.RLock("other")))
		s.Exec("CLIENT", "KILL", "TYPE", "normal")
		ping()
		time.Sleep(resumeLimit)
	}
	acquired := make(chan error, 1)
	waiter, ctx := client.FairLock("orders"), s.Ctx()
	go func() { acquired <- waiter.Do(ctx, func(context.Context) error { return nil }) }()
	time.Sleep(100 * time.Millisecond)
	addr.Store(s.successor.Addr())
	s.Exec("CLIENT", "KILL", "TYPE", "normal")
	s.moveEndpoint()
	ping()
	s.MustUnlock(h)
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
		z := fixture.New(t)
		z.MustUnlock(z.MustLock(z.Lock))
		commands := z.Server.Monitor(t)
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
			z := fixture.New(t)
			if err := z.Server.Do(z.Ctx(), "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", c.info).Err(); err != nil {
				t.Fatal(err)
			}
			rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) {
				o.Username, o.Password, o.ConnMaxLifetime = "app", "secret", 500*time.Millisecond
			})
			z.MustUnlock(z.MustLock(z.NewClient(rdb).RLock("orders")))
			commands := z.Server.Monitor(t)
			for range 55 {
				time.Sleep(time.Second)
				if err := rdb.Ping(z.Ctx()).Err(); err != nil {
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
		h := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(h)
		var workers sync.WaitGroup
		for i := range 200 {
			workers.Go(func() {
				for j := range 50 {
					lock := s.Client.RLock(fmt.Sprint("order:", i, ":", j))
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
