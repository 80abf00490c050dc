package telemetry

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

const (
	failingMessage   = "holdfast: quorum server is failing"
	recoveredMessage = "holdfast: quorum server has recovered"
)

// A quorumFixture has clients of three servers. The last one is the Env's, behind its proxy.
type quorumFixture struct {
	*fixture.Env
	clients [3]*holdfast.Client
	log     fixture.Log
	metrics *collector
	calls   int
}

// newQuorumFixture gives only the first client a meter.
func newQuorumFixture(t *testing.T) *quorumFixture {
	f := &quorumFixture{Env: fixture.New(t), metrics: &collector{T: t, Recorder: fixture.NewRecorder()}}
	logger, lease := holdfast.WithLogger(f.log.Logger()), holdfast.WithWatchdogTimeout(4*time.Second)
	f.clients = [3]*holdfast.Client{
		f.ConnectTo(redistest.Start(t), f.metrics.Options(logger, lease)...),
		f.ConnectTo(redistest.Start(t), logger, lease),
		f.NewClient(f.Dial(f.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 3 * time.Second }), logger, lease),
	}
	return f
}

// newLock returns a quorum lock with an unused name.
func (f *quorumFixture) newLock() holdfast.Lock {
	f.calls++
	c, name := f.clients, fmt.Sprint("orders:", f.calls)
	return c[0].RedLock(c[0].RLock(name), c[1].RLock(name), c[2].RLock(name))
}

// use acquires and releases l, and waits until the slowest server has been judged.
func (f *quorumFixture) use(l holdfast.Lock) {
	f.Helper()
	f.MustUnlock(f.MustLock(l))
	time.Sleep(5 * time.Second)
}

func (f *quorumFixture) lastServer() string { return f.Proxy.Addr() + "/0" }

// wantLogged checks that there are n such lines, each with the last server and the cause.
func (f *quorumFixture) wantLogged(message string, n int, cause string) {
	f.Helper()
	lines := f.log.Lines(f, message)
	if len(lines) != n {
		f.Errorf("%s: got %v, want %d lines", message, lines, n)
	}
	for _, line := range lines {
		if line["server"] != f.lastServer() || !strings.Contains(fmt.Sprint(line["error"]), cause) {
			f.Errorf("got %v, want the server %s and the cause %q", line, f.lastServer(), cause)
		}
	}
}

// wantFailures checks that each server has one series, and that only the last has failures.
func (f *quorumFixture) wantFailures(want int64) {
	f.Helper()
	points := f.metrics.instruments()[tracing.MetricQuorumFailures].points
	var total int64
	for _, n := range points {
		total += n
	}
	if len(points) != 3 || total != want || points["lock.server="+f.lastServer()] != want {
		f.Errorf("got %v, want three series, and %d failures of %s", points, want, f.lastServer())
	}
}

func (f *quorumFixture) refuseWrites(on bool) {
	f.Exec("CONFIG", "SET", "min-replicas-to-write", on)
}

func TestAFailingMinorityIsReportedAndSoIsItsRecovery(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cause string
		fail  func(f *quorumFixture, on bool)
	}{
		"down": {"refused", func(f *quorumFixture, on bool) {
			f.WantError("Refuse", f.Proxy.Refuse(on), nil)
			f.Proxy.KillAll()
		}},
		"hung": {"time", func(f *quorumFixture, on bool) { f.Proxy.BlackHole(on) }},
		"denied": {"NOPERM", func(f *quorumFixture, on bool) {
			f.Exec("ACL", "SETUSER", "default", map[bool]string{true: "resetkeys", false: "allkeys"}[on])
		}},
		"late error": {"NOREPLICAS", func(f *quorumFixture, on bool) {
			f.refuseWrites(on)
			f.Server.SetRoundTrip(700 * time.Millisecond)
		}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newQuorumFixture(t)
			f.use(f.newLock())
			f.wantFailures(0)

			c.fail(f, true)
			f.use(f.newLock())
			f.use(f.clients[0].MultiLock(f.newLock(), f.clients[0].RLock("plain")))
			f.wantLogged(recoveredMessage, 0, "")

			c.fail(f, false)
			time.Sleep(5 * time.Second)
			f.use(f.newLock())
			f.use(f.newLock())
			f.wantLogged(failingMessage, 1, c.cause)
			f.wantLogged(recoveredMessage, 1, "")
			f.wantFailures(2)
		})
	}
}

func TestAFlappingQuorumServerIsLoggedOnceAMinute(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t)
		for i := range 18 { // 90 s
			f.refuseWrites(i%2 == 0)
			f.use(f.newLock())
		}
		f.wantLogged(failingMessage, 2, "NOREPLICAS")
		f.wantLogged(recoveredMessage, 2, "")
		f.wantFailures(9)
	})
}

func TestAQuorumServerThatFailsEveryOtherCallHasNotRecovered(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t)
		for i := range 8 {
			f.refuseWrites(i%2 == 0)
			f.MustUnlock(f.MustLock(f.newLock()))
			time.Sleep(300 * time.Millisecond)
		}
		f.wantLogged(failingMessage, 1, "NOREPLICAS")
		f.wantLogged(recoveredMessage, 0, "")
	})
}

func TestSlowServersAndCanceledCallsAreNoQuorumFailures(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t)
		f.use(f.newLock())
		for _, delay := range []time.Duration{30 * time.Millisecond, 700 * time.Millisecond} {
			f.Server.SetRoundTrip(delay)
			h := f.MustLock(f.newLock())
			time.Sleep(2 * time.Second) // the hold tries to restore a member that was too late
			f.MustUnlock(h)
		}
		time.Sleep(5 * time.Second)

		f.MustLock(f.clients[0].RLock("orders")) // so the last server has the deciding vote
		f.Proxy.BlackHole(true)
		defer f.Proxy.BlackHole(false)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(5*time.Millisecond, cancel)
		_, err := fixture.LockOfKind["red"](f.clients).TryLock(ctx, 0, 0)
		f.WantError("TryLock", err, context.Canceled)
		time.Sleep(5 * time.Second)
		f.wantLogged(failingMessage, 0, "")
		f.wantFailures(0)
	})
}

// A leader makes no further calls that could notice the failure.
func TestAQuorumServerThatFailsDuringALongHoldIsReported(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t)
		defer f.MustUnlock(f.MustLock(f.newLock()))
		time.Sleep(time.Second)
		f.refuseWrites(true)
		time.Sleep(8 * time.Second)
		f.refuseWrites(false)
		time.Sleep(3 * time.Second)
		f.wantLogged(failingMessage, 1, "NOREPLICAS")
		f.wantLogged(recoveredMessage, 1, "")
	})
}

// clientWithoutReplicas returns a client that requires a replica. WAIT blocks in a hook,
// because a blocked server would stop virtual time.
func (f *quorumFixture) clientWithoutReplicas(addr string) *holdfast.Client {
	rdb := f.Dial(addr)
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		for _, cmd := range cmds {
			if cmd.Name() == "wait" && cmd.Args()[1] == 1 {
				cmd.Args()[1] = 0
				defer time.Sleep(time.Second)
			}
		}
		return send()
	}))
	return f.NewClient(rdb, holdfast.WithReplicaAcks(1), holdfast.WithLogger(f.log.Logger()))
}

// The wait for replicas outlasts a round.
func TestAQuorumLockReportsMissingReplicas(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const cause = "0 of 1 replicas acknowledged"
		f := newQuorumFixture(t)
		f.clients[2] = f.clientWithoutReplicas(f.Proxy.Addr())
		f.use(f.newLock())
		f.wantLogged(failingMessage, 1, cause)

		for i := range 2 {
			f.clients[i] = f.clientWithoutReplicas(redistest.Start(t).Addr())
		}
		f.clients[2] = f.clientWithoutReplicas(f.Proxy.Addr())
		for _, c := range []struct {
			lock holdfast.Lock
			wait time.Duration
			want string
		}{
			{f.newLock(), 200 * time.Millisecond, "replicas"}, // no WAIT has returned yet
			{f.newLock(), 5 * time.Second, cause},
			{f.newLock(), 200 * time.Millisecond, cause},
			{f.clients[0].MultiLock(f.newLock()), 200 * time.Millisecond, cause},
		} {
			_, err := c.lock.TryLock(t.Context(), c.wait, 0)
			f.WantError("TryLock", err, holdfast.ErrUnavailable)
			if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, "0 of 3 servers replied") {
				t.Errorf("wait of %v: got %v, want the cause %q", c.wait, err, c.want)
			}
		}
	})
}
