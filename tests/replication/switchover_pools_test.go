package replication

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// pools are common settings of go-redis's connection pool. They differ in when the pool
// dials, and in what its statistics show of that.
var pools = map[string]func(*redis.Options){
	"default pool":    func(*redis.Options) {},
	"MinIdleConns":    func(o *redis.Options) { o.MinIdleConns = 4 },
	"PoolFIFO":        func(o *redis.Options) { o.MinIdleConns, o.PoolFIFO = 4, true },
	"MaxIdleConns":    func(o *redis.Options) { o.MaxIdleConns = 1 },
	"ConnMaxLifetime": func(o *redis.Options) { o.MinIdleConns, o.ConnMaxLifetime = 4, 5*time.Second },
	"ConnMaxIdleTime": func(o *redis.Options) { o.ConnMaxIdleTime = time.Second },
}

// forEachPool runs test with each of the pools, with and without the permission for INFO.
// The switchover's own client and its idle holders have those settings.
func forEachPool(t *testing.T, name string, test func(s *switchover)) {
	for poolName, pool := range pools {
		for _, info := range []string{"+info", "-info"} {
			redistest.RunVirtual(t, fmt.Sprintf("%s, %s, %s", name, poolName, info), func(t *testing.T) {
				s := newSwitchover(t)
				s.pool, s.info = pool, info
				s.Exec("ACL", "SETUSER", "default", info)
				s.ExecOn(s.successor, "ACL", "SETUSER", "default", info)
				s.RDB = s.Dial(s.Proxy.Addr(), pool)
				s.Client = s.NewClient(s.RDB)
				s.Lock = s.Client.RLock("orders")
				test(s)
			})
		}
	}
}

// This is TestSwitchoverALostHoldEndsBeforeTheLockIsFreed with each pool.
func TestSwitchoverALostHoldEndsFirstWithAnyPool(t *testing.T) {
	t.Parallel()
	for name, holder := range map[string]idleHolder{
		"crashed master":              {age: 10 * time.Millisecond},
		"a new hold, hanging master":  {age: 10 * time.Millisecond, hangs: true},
		"hanging master":              {age: 3 * time.Second, hangs: true},
		"short lease, hanging master": {age: 1010 * time.Millisecond, hangs: true, lease: 3 * time.Second},
		"demoted master":              {age: 3 * time.Second, demoted: true},
	} {
		forEachPool(t, name, func(s *switchover) {
			client, failOver := s.startIdleHolder(holder)
			first := s.MustLock(s.Lock)
			s.promote()
			s.MustUnlock(first)
			second := s.MustLock(client.RLock("orders"))
			failOver()
			s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
		})
	}
}

// The former holder has a false alarm shortly before the failover. Its pool then reaches the
// new master through connections that it has dialed in the background, which its
// statistics do not show. The release must not be repeated because of the false alarm.
func TestSwitchoverAFalseAlarmDoesNotHastenTheRepair(t *testing.T) {
	t.Parallel()
	forEachPool(t, "hanging master", func(s *switchover) {
		former, moveFormer := s.startIdleHolder(idleHolder{hangs: true})
		client, failOver := s.startIdleHolder(idleHolder{hangs: true})
		first := s.MustLock(former.RLock("orders"))
		s.promote()
		s.MustUnlock(first)
		s.Exec("CLIENT", "KILL", "USER", "holder")
		s.MustUnlock(s.MustLock(former.RLock("other")))
		time.Sleep(2400 * time.Millisecond)
		second := s.MustLock(client.RLock("orders"))
		moveFormer()
		failOver()
		s.MustUnlock(s.MustLock(former.RLock("other")))
		s.MustLock(s.DirectClient().RLock("orders"))
		s.WantError("the hold from the old master, when the next one began", second.Err(), holdfast.ErrLost)
	})
}

// The application's pool replaces a connection every second, so there is a symptom at
// every other poll. Without INFO, those limit how soon the client looks beyond its newest
// releases, but they must not postpone the repair any further.
func TestSwitchoverRepairsWhileThePoolReplacesConnections(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		info  string
		later int // releases after the lost one
		limit time.Duration
	}{{"+info", 20, resumeLimit}, {"-info", 0, resumeLimit}, {"-info", 20, resumeLimit + 20*time.Second}} {
		redistest.RunVirtual(t, fmt.Sprintf("%s, %d later releases", c.info, c.later), func(t *testing.T) {
			s := newSwitchover(t)
			s.Exec("ACL", "SETUSER", "default", c.info)
			s.ExecOn(s.successor, "ACL", "SETUSER", "default", c.info)
			rdb := s.Dial(s.Proxy.Addr(), func(o *redis.Options) { o.ConnMaxLifetime = time.Second })
			work := func(d time.Duration) {
				for range d / (100 * time.Millisecond) {
					s.WantError("PING", rdb.Ping(s.Ctx()).Err(), nil)
					time.Sleep(100 * time.Millisecond)
				}
			}
			client := s.NewClient(rdb)
			h := s.MustLock(client.RLock("orders"), holdfast.WithLease(5*time.Minute))
			work(5 * time.Second)
			s.promote()
			s.MustUnlock(h)
			for range c.later {
				s.MustUnlock(s.MustLock(client.RLock("other")))
			}
			s.moveEndpoint()
			work(c.limit)
			if s.Exists("orders") {
				t.Errorf("the lock is still held after %v, want it to be free", c.limit)
			}
		})
	}
}

// The holder cannot identify servers, and has used up its reactions to symptoms. It acquires
// many locks on the new master before its next probe. Those are its newest holds, and must
// not hide the loss of an older one.
func TestSwitchoverNewHoldsDoNotHideALostOne(t *testing.T) {
	t.Parallel()
	for _, age := range []time.Duration{10 * time.Millisecond, 1100 * time.Millisecond} {
		redistest.RunVirtual(t, fmt.Sprint("age ", age), func(t *testing.T) {
			s := newSwitchover(t)
			client, failOver := s.startIdleHolder(idleHolder{age: age, denied: "-info", resets: 5})
			first := s.MustLock(s.Lock)
			s.promote()
			s.MustUnlock(first)
			second := s.MustLock(client.RLock("orders"))
			failOver()
			for i := range 20 {
				time.Sleep(time.Millisecond)
				s.MustLock(client.RLock(fmt.Sprint("later:", i)))
			}
			s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
		})
	}
}

// The holder cannot identify servers, and has verified more holds on the old master than it
// verifies again at each probe. The loss of those must make it verify the older ones too.
// It has no subscription, whose reconnect would verify them all.
func TestSwitchoverALossInTheSampleVerifiesAllHolds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		client, failOver := s.startIdleHolder(idleHolder{age: 2 * time.Second, later: 100, denied: "-info resetchannels", resets: 5})
		first := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(first)
		second := s.MustLock(client.RLock("orders"))
		time.Sleep(time.Millisecond)
		failOver()
		s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
	})
}

// The holder has thousands of older holds, and the new master is far away. Verifying them
// all takes longer than the repetition waits, so the newest must go first.
func TestSwitchoverVerifiesTheNewestHoldsFirst(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		client := s.NewClient(s.Dial(s.Proxy.Addr()), holdfast.WithClientInfo("")) // no subscription
		var calls sync.WaitGroup
		for i := range 2500 {
			calls.Go(func() { s.MustLock(client.RLock(fmt.Sprint("older:", i))) })
		}
		calls.Wait()
		time.Sleep(2 * time.Second)
		first := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(first)
		time.Sleep(time.Millisecond)
		second := s.MustLock(client.RLock("orders"))
		s.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if slices.ContainsFunc(c.Args, func(arg string) bool { return strings.HasPrefix(arg, "older:") }) {
				return faultproxy.DelayReply(400 * time.Millisecond)
			}
			return faultproxy.Pass
		})
		s.moveEndpoint()
		s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
		s.Proxy.Decide(nil)
	})
}

// The client's renewals are frequent enough to replace verifications, but this hold has a
// fixed lease and gets none.
func TestSwitchoverVerifiesAHoldWhoseRenewalsAreOff(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		client, failOver := s.startIdleHolder(idleHolder{age: 10 * time.Millisecond, hangs: true, lease: 3 * time.Second})
		first := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(first)
		second := s.MustLock(client.RLock("orders"), holdfast.WithLease(time.Minute))
		failOver()
		s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
	})
}

// Without INFO, each probe verifies holds. Every hold is verified once, and afterwards only
// the newest eight are.
func TestVerificationWithoutInfoDoesNotGrowWithTheNumberOfHolds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		s.Exec("ACL", "SETUSER", "default", "-info")
		for i := range 100 {
			s.MustLock(s.Client.RLock(fmt.Sprint("order:", i)), holdfast.WithLease(time.Hour))
		}
		time.Sleep(2*time.Second + time.Millisecond)
		commands := s.Server.Monitor(t)
		time.Sleep(10 * time.Second)
		if got, want := strings.Count(strings.Join(commands(), "\n"), `"HEXISTS"`), 20*8; got != want {
			t.Errorf("got %d verifications in 10 s, want %d", got, want)
		}
	})
}
