package replication

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// An idleHolder is a process whose work does not use Redis. It can reach the new master,
// but nothing makes it try.
type idleHolder struct {
	age     time.Duration // of its hold at the failover
	hangs   bool          // its connections to the old master stay open, but get no replies
	demoted bool          // they stay open, and the old master becomes a replica
	later   int           // how many other locks it acquires afterwards
	idle    int           // how many idle connections it has at least
	denied  string        // ACL rules of its user
	resets  int           // how often its connections were closed before
	lease   time.Duration // of its client's renewed holds; 0 for the default
	options []holdfast.AcquireOption
}

// The new master has the first hold, but neither its release nor the second hold. The
// second holder must learn of its loss before the repeated release admits a third.
func TestSwitchoverALostHoldEndsBeforeTheLockIsFreed(t *testing.T) {
	t.Parallel()
	fixed := []holdfast.AcquireOption{holdfast.WithLease(2 * time.Minute)}
	for name, holder := range map[string]idleHolder{
		"a new hold":                  {age: 10 * time.Millisecond},
		"a new hold, hanging master":  {age: 10 * time.Millisecond, hangs: true},
		"hanging master":              {age: 3 * time.Second, hangs: true},
		"hanging master, large pool":  {age: 3 * time.Second, hangs: true, idle: 20},
		"demoted master, large pool":  {age: 3 * time.Second, demoted: true, idle: 20},
		"many holds, hanging master":  {age: 10 * time.Millisecond, hangs: true, later: 20},
		"no pub/sub":                  {age: 3 * time.Second, denied: "resetchannels"},
		"no INFO":                     {age: 10 * time.Millisecond, denied: "-info"},
		"no INFO, after false alarms": {age: 10 * time.Millisecond, denied: "-info", resets: 5},
		"a fixed lease":               {age: 15 * time.Second, hangs: true, options: fixed},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchover(t)
			client, failOver := s.startIdleHolder(holder)
			first := s.MustLock(s.Lock)
			s.promote()
			s.MustUnlock(first)
			second := s.MustLock(client.RLock("orders"), holder.options...)
			failOver()
			s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
		})
	}
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			client, failOver := s.startIdleHolder(idleHolder{age: 10 * time.Millisecond, hangs: true})
			first := s.must(k.hold(s.Ctx(), s.Client))
			s.promote()
			s.MustUnlock(first)
			second := s.must(k.hold(s.Ctx(), client))
			failOver()
			s.wantLostBeforeResuming(second, k)
		})
	}
}

// startIdleHolder returns the holder's client, and a function that lets its hold age and
// then moves all endpoints to the successor.
func (s *switchover) startIdleHolder(h idleHolder) (client *holdfast.Client, failOver func()) {
	for _, server := range []*redistest.Server{s.Server, s.successor} {
		s.ExecOn(server, "ACL", "SETUSER", "holder", "on", ">secret", "~*", "&*", "+@all", s.info)
		for rule := range strings.FieldsSeq(h.denied) {
			s.ExecOn(server, "ACL", "SETUSER", "holder", rule)
		}
	}
	old := faultproxy.New(s.T, s.Server.Addr(), 1)
	endpoint := newMovableDialer(s.RDB, old.Addr())
	rdb := s.Dial(old.Addr(), func(o *redis.Options) {
		o.Username, o.Password, o.Dialer = "holder", "secret", endpoint.dial
		o.ReadTimeout = 3 * time.Second // the default, which is too late for a symptom
		o.PoolSize = 30
	}, s.pool)
	client = s.NewClient(rdb, holdfast.WithWatchdogTimeout(cmp.Or(h.lease, 30*time.Second)))
	conns := make([]*redis.Conn, h.idle)
	for i := range conns {
		conns[i] = rdb.Conn()
		s.WantError("PING", conns[i].Ping(s.Ctx()).Err(), nil)
	}
	for _, conn := range conns {
		s.WantError("Close", conn.Close(), nil)
	}
	for range h.resets {
		old.KillAll()
		s.MustUnlock(s.MustLock(client.RLock("other")))
		time.Sleep(600 * time.Millisecond)
	}
	return client, func() {
		for i := range h.later {
			s.MustLock(client.RLock(fmt.Sprint("later:", i)))
		}
		time.Sleep(h.age)
		endpoint.moveTo(s.successor.Addr())
		switch {
		case h.hangs:
			old.BlackHole(true)
		case h.demoted:
			makeReadOnly(s.Env, s.Server)
		default:
			old.KillAll()
		}
		s.moveEndpoint()
	}
}

// wantLostBeforeResuming fails the test unless a new owner acquires within resumeLimit, and
// h has been lost by then.
func (s *switchover) wantLostBeforeResuming(h holdfast.Hold, k switchoverKind) {
	s.Helper()
	s.wantResumed(k.contend)
	if err := h.Err(); !errors.Is(err, holdfast.ErrLost) {
		s.Errorf("the hold from the old master, when the next one began: got %v, want ErrLost", err)
	}
}

// The former holder sees harmless symptoms just before the failover, which must not shorten
// the delay on the new master. The second holder is so new that its only connection hangs
// in another command.
func TestSwitchoverTheDelayBeginsOnTheNewMaster(t *testing.T) {
	t.Parallel()
	for info, alarms := range map[string]int{"+info": 1, "-info": 3} {
		redistest.RunVirtual(t, info, func(t *testing.T) {
			s := newSwitchover(t)
			client, failOver := s.startIdleHolder(idleHolder{hangs: true})
			first := s.MustLock(s.Lock)
			s.promote()
			s.MustUnlock(first)
			s.Exec("ACL", "SETUSER", "default", info)
			s.ExecOn(s.successor, "ACL", "SETUSER", "default", info)
			for range alarms {
				s.Proxy.KillAll()
				s.WantError("PING", s.RDB.Ping(s.Ctx()).Err(), nil)
				time.Sleep(500 * time.Millisecond)
			}
			time.Sleep(1900 * time.Millisecond)
			second := s.MustLock(client.RLock("orders"))
			failOver()
			s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
		})
	}
}

// A repetition is scheduled, because the replication ID has changed without a loss. The real
// failover follows just before it is due, so it must wait again.
func TestSwitchoverANewMasterRestartsTheDelay(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		client, failOver := s.startIdleHolder(idleHolder{hangs: true})
		first := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(first)
		for range 2 {
			makeReadOnly(s.Env, s.Server)
			s.Exec("REPLICAOF", "NO", "ONE")
			s.Proxy.KillAll()
			s.WantError("PING", s.RDB.Ping(s.Ctx()).Err(), nil)
			time.Sleep(600 * time.Millisecond)
		}
		time.Sleep(1700 * time.Millisecond)
		second := s.MustLock(client.RLock("orders"))
		failOver()
		s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
	})
}

// The probes cost two requests a second, however many locks the client holds. Without a grace
// period, they end after a minute.
func TestProbesDoNotGrowWithTheNumberOfHolds(t *testing.T) {
	t.Parallel()
	for grace, perMinute := range map[time.Duration][]int{0: {120, 0}, fixture.Grace: {120, 120, 120}} {
		redistest.RunVirtual(t, grace.String(), func(t *testing.T) {
			z := fixture.New(t, holdfast.WithFailoverGrace(grace))
			for i := range 100 {
				z.MustLock(z.Client.RLock(fmt.Sprint("order:", i)), holdfast.WithLease(time.Hour))
			}
			for _, want := range perMinute {
				commands := z.Server.Monitor(z.T)
				time.Sleep(time.Minute + time.Millisecond)
				if got := countScripts(commands(), "server.identify"); got < want-1 || got > want {
					z.Errorf("got %d probes in a minute, want %d", got, want)
				}
			}
		})
	}
}
