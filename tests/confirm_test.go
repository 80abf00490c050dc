package tests

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The files confirm_* test WithRecoveryDelay and WithReplicaAcks. Package failover has the
// end-to-end scenarios.

const (
	recoveryDelay = 30 * time.Second // the default lease
	markerKey     = "holdfast_recovery"
)

var (
	withDelay     = holdfast.WithRecoveryDelay(recoveryDelay)
	withAck       = holdfast.WithReplicaAcks(1)
	singleAttempt = holdfast.WithWait(0)
)

// An acquirer opens "orders" as one of the lock types.
type acquirer func(c *holdfast.Client) acquireFunc

var acquirers = map[string]acquirer{
	"plain":  func(c *holdfast.Client) acquireFunc { return c.RLock("orders").Lock },
	"fair":   func(c *holdfast.Client) acquireFunc { return c.FairLock("orders").Lock },
	"fenced": func(c *holdfast.Client) acquireFunc { return c.FencedLock("orders").Lock },
	"read":   func(c *holdfast.Client) acquireFunc { return c.ReadWriteLock("orders").ReadLock().Lock },
	"write":  func(c *holdfast.Client) acquireFunc { return c.ReadWriteLock("orders").WriteLock().Lock },
	"polling": func(c *holdfast.Client) acquireFunc {
		return c.RLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			return backoff.NewConstantBackOff(50 * time.Millisecond)
		})).Lock
	},
	"semaphore": func(c *holdfast.Client) acquireFunc {
		return permitsOf(c.Semaphore("orders", holdfast.WithInitialPermits(1)).Acquire, 1)
	},
	"permit semaphore": func(c *holdfast.Client) acquireFunc {
		return permitsOf(c.PermitSemaphore("orders", holdfast.WithInitialPermits(1)).Acquire, 1)
	},
	"multi": func(c *holdfast.Client) acquireFunc {
		return c.MultiLock(c.RLock("orders"), c.FairLock("users")).Lock
	},
}

// A replicated is a hazard whose server has a replica.
type replicated struct {
	*hazard
	replica *redistest.Server
}

func newReplicated(t *testing.T) *replicated {
	t.Helper()
	z := &replicated{hazard: &hazard{T: t, server: startPrimary(t)}, replica: startPrimary(t)}
	z.follow(z.replica, z.server)
	return z
}

// startPrimary starts a server that synchronizes its replicas without a delay.
func startPrimary(t *testing.T) *redistest.Server {
	return redistest.Start(t, "--repl-diskless-sync", "no", "--hz", "100")
}

// follow makes replica follow primary, and waits until it acknowledges writes.
func (z *hazard) follow(replica, primary *redistest.Server) {
	z.Helper()
	host, port, _ := net.SplitHostPort(primary.Addr())
	z.do(replica, "REPLICAOF", host, port)
	z.awaitReplica(primary)
}

func (z *hazard) awaitReplica(primary *redistest.Server) {
	z.Helper()
	rdb := primary.Client(z)
	redistest.Eventually(z, patience, "the replica acknowledges", func() bool {
		pipe := rdb.Pipeline()
		pipe.Do(z.ctx(), "EVAL", "redis.call('SET', KEYS[1], '') redis.call('DEL', KEYS[1])", 1, z.keyOn(primary))
		acks := pipe.Do(z.ctx(), "WAIT", 1, 100)
		_, _ = pipe.Exec(z.ctx())
		return acks.Val() == int64(1)
	})
}

// keyOn returns an unused key that the server accepts, also if it is a cluster node.
func (z *hazard) keyOn(server *redistest.Server) string {
	for i := 0; ; i++ {
		key := fmt.Sprint("scratch:", i)
		if err := server.Do(z.ctx(), "EXISTS", key).Err(); !redis.HasErrorPrefix(err, "MOVED") {
			return key
		}
	}
}

func (z *hazard) do(server *redistest.Server, args ...any) {
	z.Helper()
	if err := server.Do(z.ctx(), args...).Err(); err != nil {
		z.Fatalf("%v: %v", args, err)
	}
}

// stall stops a replica until resume is called or the test ends.
func (z *hazard) stall(replica *redistest.Server) (resume func()) {
	z.Helper()
	if err := replica.Pause(); err != nil {
		z.Fatal(err)
	}
	resume = func() { _ = replica.Resume() }
	z.Cleanup(resume)
	return resume
}

// connectTo returns a client with go-redis's default timeouts.
func (z *hazard) connectTo(server *redistest.Server, opts ...holdfast.Option) *holdfast.Client {
	return z.newClient(server.Client(z), opts...)
}

// settle starts the markers on servers, and backdates them so that the delay has passed.
// newClient must return a client with the options in question.
func (z *hazard) settle(newClient func() *holdfast.Client, servers ...*redistest.Server) {
	z.Helper()
	redistest.Eventually(z, patience, "Check succeeds", func() bool { return newClient().Check(z.ctx()) == nil })
	z.backdateMarkers(servers...)
}

func (z *hazard) backdateMarkers(servers ...*redistest.Server) {
	z.Helper()
	for _, server := range servers {
		markers, _ := server.Do(z.ctx(), "KEYS", "*"+markerKey+"*").StringSlice()
		for _, marker := range markers {
			fields, _ := server.Do(z.ctx(), "HGETALL", marker).StringSlice()
			for i := 0; i+1 < len(fields); i += 2 {
				if id, _, ok := strings.Cut(fields[i+1], ":"); ok {
					z.do(server, "HSET", marker, fields[i], id+":1")
				}
			}
		}
	}
}

// wantUnavailable fails the test unless err matches ErrUnavailable and contains words.
func (z *hazard) wantUnavailable(action string, err error, words ...string) {
	z.Helper()
	z.want(action, err, holdfast.ErrUnavailable)
	z.wantSaid(action, err, words...)
}

// wantRefused fails the test unless a call that may wait forever fails for a reason that
// contains words.
func (z *hazard) wantRefused(acquire acquireFunc, words ...string) {
	z.Helper()
	_, err := acquire(z.ctx())
	if z.wantSaid("Lock", err, words...); errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		z.Errorf("Lock: got %v, want a permanent refusal", err)
	}
}

func TestConfirmationOptionsAreValidated(t *testing.T) {
	t.Parallel()
	plain, cluster := redis.NewClient(&redis.Options{}), redis.NewClusterClient(&redis.ClusterOptions{})
	defer plain.Close()
	defer cluster.Close()
	type wrapper struct{ redis.UniversalClient }
	for _, c := range []struct {
		rdb    redis.UniversalClient
		option holdfast.Option
		want   string // in the error; empty if valid
	}{
		{plain, holdfast.WithRecoveryDelay(0), ""},
		{plain, holdfast.WithReplicaAcks(0), ""},
		{wrapper{plain}, withDelay, ""},
		{cluster, withAck, ""},
		{wrapper{cluster}, holdfast.WithReplicaAcks(0), ""},
		{plain, holdfast.WithRecoveryDelay(-time.Second), "RecoveryDelay must not be negative"},
		{plain, holdfast.WithRecoveryDelay(29 * time.Second), "at least the WatchdogTimeout of 30s"},
		{plain, holdfast.WithRecoveryDelay(1<<63 - 1), "ten years"},
		{plain, holdfast.WithReplicaAcks(-1), "WithReplicaAcks"},
		{wrapper{cluster}, withDelay, "unwrapped *redis.ClusterClient"},
		{wrapper{cluster}, withAck, "unwrapped *redis.ClusterClient"},
	} {
		client, err := holdfast.New(c.rdb, c.option)
		if err == nil {
			_ = client.Close()
		}
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%T: got %v, want %q", c.rdb, err, c.want)
		}
		if got, want := errors.Is(err, holdfast.ErrInvalidDuration), strings.Contains(fmt.Sprint(err), "RecoveryDelay must"); got != want {
			t.Errorf("%v: matches ErrInvalidDuration: got %v, want %v", err, got, want)
		}
	}
}

func TestWithoutConfirmationNothingMoreIsSent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithRecoveryDelay(0), holdfast.WithReplicaAcks(0))
		before := z.proxy.Seen()
		h := z.mustLock(z.lock)
		z.want("Extend", h.Extend(z.ctx(), time.Minute), nil)
		z.mustUnlock(h)
		before["EVALSHA"] += 3
		if got := z.proxy.Seen(); got["EVALSHA"] != before["EVALSHA"] || got["EVAL"] != before["EVAL"] || got["WAIT"] > 0 {
			t.Errorf("got %v, want %v", got, before)
		}
		z.want("Check", z.client.Check(z.ctx()), nil)
		if z.exists(markerKey) {
			t.Error("got a marker, want none")
		}
	})
}
