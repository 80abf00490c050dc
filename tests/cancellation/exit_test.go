package cancellation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The tests in this file are about a process that exits as soon as its call has failed.

// A job is a process with a client for each server.
type job struct {
	clients [3]*holdfast.Client
	exit    func() // closes the connections; what has been written still arrives
}

func startJob(z *fixture.Env, servers []*redistest.Server, opts ...holdfast.Option) (j job) {
	var connections []*redis.Client
	for i, s := range servers {
		connections = append(connections, z.Dial(s.Addr()))
		j.clients[i] = z.NewClient(connections[i], opts...)
	}
	j.exit = func() {
		for _, rdb := range connections {
			_ = rdb.Close()
		}
	}
	return j
}

// An opener opens a lock on a number of servers.
type opener struct {
	servers int
	open    func([3]*holdfast.Client) fixture.AcquireFunc
}

// openers returns one for each lock type and semaphore.
func openers() map[string]opener {
	all := map[string]opener{}
	for name, open := range fixture.Acquirers {
		all[name] = opener{1, func(c [3]*holdfast.Client) fixture.AcquireFunc { return open(c[0]) }}
	}
	for name, kind := range map[string]string{"two servers": "multi", "quorum": "red", "multi of quorum": "multi of red"} {
		all[name] = opener{3, func(c [3]*holdfast.Client) fixture.AcquireFunc { return fixture.LockOfKind[kind](c).Lock }}
	}
	return all
}

// sweepDeadlines runs jobs with ever longer deadlines, until one acquires the lock.
// Those that fail must leave every server free. prepare runs before each job's call.
func sweepDeadlines(
	t *testing.T, o opener, roundTrip time.Duration, prepare func(*fixture.Env, job),
	wait []holdfast.AcquireOption, opts ...holdfast.Option,
) {
	z := &fixture.Env{T: t}
	var servers []*redistest.Server
	for range o.servers {
		s := redistest.Start(t)
		s.SetRoundTrip(roundTrip)
		servers = append(servers, s)
	}
	for limit := roundTrip / 4; ; limit += roundTrip * 2 / 3 {
		j := startJob(z, servers, opts...)
		prepare(z, j)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err := o.open(j.clients)(ctx, wait...)
		j.exit()
		cancel()
		if err == nil {
			return
		}
		time.Sleep(2 * roundTrip)
		for i, s := range servers {
			if left := takenKeys(z, s); len(left) > 0 {
				t.Fatalf("deadline of %v, server %d: got %q after %v, want nothing", limit, i, left, err)
			}
		}
		if limit > 30*roundTrip {
			t.Fatalf("deadline of %v: got %v, want the lock", limit, err)
		}
	}
}

// takenKeys returns the keys that block other callers, unlike counters and probes.
func takenKeys(z *fixture.Env, s *redistest.Server) []string {
	return slices.DeleteFunc(append(s.LockKeys(z, "*orders*"), s.LockKeys(z, "*users*")...), func(key string) bool {
		value, err := s.Do(z.Ctx(), "GET", key).Int()
		return err == nil && value > 0 || strings.HasSuffix(key, ":holdfast_probe")
	})
}

func TestAFailedCallHasLeftNoLockBehind(t *testing.T) {
	t.Parallel()
	redistest.QuickRows(t, "(plain|semaphore|two_servers|quorum|multi_of_quorum)/.*")
	for name, o := range openers() {
		for _, roundTrip := range []time.Duration{time.Millisecond, 150 * time.Millisecond} {
			for way, wait := range map[string][]holdfast.AcquireOption{"waiting": nil, "single attempt": {holdfast.WithWait(0)}} {
				redistest.RunVirtual(t, fmt.Sprint(name, "/", roundTrip, "/", way), func(t *testing.T) {
					sweepDeadlines(t, o, roundTrip, func(z *fixture.Env, j job) {
						for _, c := range j.clients[:o.servers] {
							z.MustUnlock(z.MustLock(c.RLock("warm-up")))
						}
					}, wait)
				})
			}
		}
	}
}

// The deadline passes while the client connects, checks the server or loads the script.
func TestAFailedFirstCallHasLeftNoLockBehind(t *testing.T) {
	t.Parallel()
	all := openers()
	for _, name := range []string{"plain", "fair", "multi", "quorum"} {
		for _, roundTrip := range []time.Duration{30 * time.Millisecond, 120 * time.Millisecond} {
			for setting, opts := range map[string][]holdfast.Option{"default": nil, "without grace": {fixture.WithoutGrace}} {
				redistest.RunVirtual(t, fmt.Sprint(name, "/", roundTrip, "/", setting), func(t *testing.T) {
					sweepDeadlines(t, all[name], roundTrip, func(*fixture.Env, job) {}, nil, opts...)
				})
			}
		}
	}
}

// The handshake stalls until the call has failed. The process may exit at any later time,
// so a rollback would not do.
func TestAnAcquireIsNotSentAfterItsCallHasFailed(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.Option{"default": nil, "without grace": {fixture.WithoutGrace}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			open := make(chan struct{})
			z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Name == "HELLO" {
					return faultproxy.GateRequest(open)
				}
				return faultproxy.Pass
			})
			lock := z.NewClient(z.Dial(z.Proxy.Addr()), opts...).FencedLock("orders")
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			_, err := lock.Lock(ctx)
			z.WantError("Lock", err, context.DeadlineExceeded)
			close(open)
			time.Sleep(time.Second)
			z.WantNoKeys("*orders*") // an acquire would have left its token
			scripts := z.Proxy.Seen()["EVALSHA"]
			time.Sleep(10 * time.Second)
			if got := z.Proxy.Seen()["EVALSHA"] - scripts; got > 0 {
				t.Errorf("got %d more scripts, want the rollback to have ended", got)
			}
		})
	}
}

// Redis freezes just before the call. The wait for the rollback ends once the acquire has
// had no reply for 100 ms, or for 2.5 round trips.
func TestAFrozenServerBarelyDelaysACancellation(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, test := range map[string]struct{ roundTrip, deadline, want time.Duration }{
		"early deadline":          {ms, 10 * ms, 100 * ms},
		"late deadline":           {ms, 250 * ms, 250 * ms},
		"distant, early deadline": {60 * ms, 10 * ms, 150 * ms},
		"distant, late deadline":  {60 * ms, 250 * ms, 250 * ms},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			server.SetRoundTrip(test.roundTrip)
			z := fixture.NewOn(t, server)
			z.MustUnlock(z.MustLock(z.Lock))
			z.Proxy.BlackHole(true)
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
			defer cancel()
			_, err := z.Lock.Lock(ctx)
			z.WantError("Lock", err, context.DeadlineExceeded)
			if got := time.Since(start); got > test.want+ms {
				t.Errorf("Lock: got %v, want at most %v", got, test.want)
			}
		})
	}
}

func TestALockThatWasGrantedTooLateIsFreeWhenTheCallReturns(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustUnlock(z.MustLock(z.Lock))
		delayScripts(z, 40*time.Millisecond) // the lease begins that late, too
		_, err := z.Lock.TryLock(z.Ctx(), 0, 45*time.Millisecond)
		z.WantError("TryLock", err, holdfast.ErrUnavailable)
		z.WantNoKeys("orders")
	})
}

// A lateContext can be canceled without waking its waiters, which then notice it late.
type lateContext struct {
	context.Context
	canceled atomic.Bool
}

func (c *lateContext) Err() error {
	if c.canceled.Load() {
		return context.Canceled
	}
	return nil
}

func TestALockThatWasHandedOffTooLateIsFreeWhenTheCallReturns(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		first := z.MustLock(z.Lock)
		second := fixture.StartWaiter(z.Ctx(), z.Lock)
		time.Sleep(10 * time.Millisecond)
		ctx := &lateContext{Context: context.Background()}
		third := fixture.StartWaiter(ctx, z.Lock)
		time.Sleep(10 * time.Millisecond)
		z.MustUnlock(first)
		<-second.Done // its hold is new enough to be handed off
		delayScripts(z, 10*time.Millisecond)
		ctx.canceled.Store(true)
		z.MustUnlock(second.Hold)
		<-third.Done
		z.WantError("Lock", third.Err, context.Canceled)
		z.WantNoKeys("orders")
	})
}

func TestAFailedTakeUpLeavesNoUnknownOwner(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		token, err := holdfast.GiveAway(z.Ctx(), z.MustLock(z.Lock), 0)
		z.WantError("GiveAway", err, nil)
		z.Proxy.OnNext("EVALSHA", faultproxy.DelayReply(20*time.Millisecond))
		delayScripts(z, 10*time.Millisecond) // the rollback
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err = holdfast.TakeUp(ctx, z.Lock, token)
		z.WantError("TakeUp", err, context.DeadlineExceeded)
		z.WantNoKeys("orders")
	})
}
