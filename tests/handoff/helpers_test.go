package handoff

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

const (
	fullLease = 30 * time.Second
	// moment is enough for a few round trips, and ends before a grant is renewed.
	moment = 5 * time.Millisecond
	// nextCheck is the time within which a waiter acquires a lock without a message.
	nextCheck = advisory.CheckInterval + 50*time.Millisecond
)

// A kind is a lock type.
type kind struct {
	name    string
	channel string // on which every release is published
}

var (
	plain  = kind{"plain", keys.Channel("orders")}
	write  = kind{"write", keys.ReadWriteChannel("orders")}
	fenced = kind{"fenced", keys.Channel("orders")}
)

func (k kind) open(c *holdfast.Client) holdfast.Lock {
	return fixture.ExclusiveLocks[k.name](c, "orders")
}

// A scene is a held lock whose next release makes a grant if it can.
//
// Only a waiter that joins a long queue leaves the shared channel at once. The queue
// therefore begins with placeholders, which release removes.
type scene struct {
	*fixture.Env
	kind   kind
	holder holdfast.Hold
}

// forGrantedKinds runs test in virtual time for each lock type that makes grants.
func forGrantedKinds(t *testing.T, test func(z *scene)) {
	t.Parallel()
	for _, k := range []kind{plain, write} {
		redistest.RunVirtual(t, k.name, func(t *testing.T) { test(newScene(t, k)) })
	}
}

// newScene starts a server. The options apply to the holder's client.
func newScene(t *testing.T, k kind, opts ...holdfast.Option) *scene {
	z := &scene{Env: fixture.New(t), kind: k}
	z.takeThroughQueue(z.DirectClient(opts...))
	return z
}

// takeThroughQueue makes c the holder. It has to wait first, because a client that has
// seen no contention releases without looking at the queue.
func (z *scene) takeThroughQueue(c *holdfast.Client) {
	z.Helper()
	z.holder = z.MustLock(z.kind.open(z.DirectClient()))
	z.addPlaceholders()
	w := z.follow(z.Context(), c)
	z.release()
	z.holder = z.await(nextCheck, w)
	z.addPlaceholders()
}

func placeholder(i int) string { return fmt.Sprintf("%d/%d/nobody", advisory.Exclusive, i) }

const placeholders = 8

func (z *scene) addPlaceholders() {
	for i := 1; i <= placeholders; i++ {
		z.Exec("ZADD", keys.AdvisoryQueue("orders"), i, placeholder(i))
		z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Hour).UnixMilli(), placeholder(i))
	}
}

func (z *scene) removePlaceholders() {
	for _, key := range []string{keys.AdvisoryQueue("orders"), keys.AdvisoryTimeouts("orders")} {
		command := []any{"ZREM", key}
		for i := 1; i <= placeholders; i++ {
			command = append(command, placeholder(i))
		}
		z.Exec(command...)
	}
}

// release unlocks the holder's hold, with the first real waiter at the head of the queue.
func (z *scene) release() {
	z.Helper()
	z.removePlaceholders()
	z.MustUnlock(z.holder)
}

// await returns the hold of w, which must acquire within d.
func (z *scene) await(d time.Duration, w *fixture.Waiter) holdfast.Hold {
	z.Helper()
	z.Await(d, "the waiter has the lock", w.Done)
	if w.Err != nil {
		z.Fatalf("the waiter: %v", w.Err)
	}
	return w.Hold
}

// A peer is a client whose grant messages and commands can be disturbed separately.
type peer struct {
	client   *holdfast.Client
	proxy    *faultproxy.Proxy
	recorder fixture.Recorder

	grantDelay atomic.Int64  // in nanoseconds
	grantGate  chan struct{} // if not nil, grants are delayed until it is closed
	losesGrant atomic.Bool
	lastGrant  atomic.Value // the string that was read with the latest grant message
}

func (z *scene) newPeer(opts ...holdfast.Option) *peer {
	p := &peer{proxy: faultproxy.New(z, z.Server.Addr(), 1), recorder: fixture.NewRecorder()}
	p.lastGrant.Store("")
	rdb := z.Dial(p.proxy.Addr(), func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := simnet.Dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return peerConn{conn, p}, nil
		}
	})
	p.client = z.NewClient(rdb, p.recorder.Options(opts...)...)
	return p
}

// A peerConn delays or drops grant messages. The fault proxy cannot single them out.
type peerConn struct {
	net.Conn
	peer *peer
}

func (c peerConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if !bytes.Contains(b[:n], []byte("\r\ngrant ")) {
			return n, err
		}
		c.peer.lastGrant.Store(string(b[:n]))
		if !c.peer.losesGrant.Load() {
			time.Sleep(time.Duration(c.peer.grantDelay.Load()))
			if c.peer.grantGate != nil {
				<-c.peer.grantGate
			}
			return n, err
		}
	}
}

// drop loses every send of the operations with the given verbs.
func (p *peer) drop(verbs ...string) {
	p.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if slices.ContainsFunc(verbs, c.Runs) {
			return faultproxy.DropRequest
		}
		return faultproxy.Pass
	})
}

// accepted reports whether a finished call of the client has accepted a grant.
func (p *peer) accepted() bool {
	return slices.ContainsFunc(p.recorder.Ended(tracing.SpanAcquire), func(s sdktrace.ReadOnlySpan) bool {
		return slices.ContainsFunc(s.Events(), func(e sdktrace.Event) bool { return e.Name == tracing.EventDirectHandoff })
	})
}

// follow starts a call of c, and returns once it waits only on its own channel. A new
// waiter rests, and so also listens on the shared channel, until a message shows it that
// the queue moves.
func (z *scene) follow(ctx context.Context, c *holdfast.Client, opts ...holdfast.AcquireOption) *fixture.Waiter {
	z.Helper()
	return z.followLock(ctx, z.kind.open(c), opts...)
}

func (z *scene) followLock(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) *fixture.Waiter {
	z.Helper()
	w := z.Enqueue(ctx, l.Lock, opts...)
	time.Sleep(moment)
	z.Exec("PUBLISH", z.lastEntry()[2], "turn")
	time.Sleep(moment)
	redistest.Eventually(z, 200*time.Millisecond, "the shared channel is unused", func() bool { return z.Subscribers() == 0 })
	return w
}

// join is like follow for a peer.
func (z *scene) join(ctx context.Context, p *peer, opts ...holdfast.AcquireOption) *fixture.Waiter {
	z.Helper()
	return z.follow(ctx, p.client, opts...)
}

// wantAccepted returns the hold of w, which must accept a grant within d.
func (z *scene) wantAccepted(d time.Duration, p *peer, w *fixture.Waiter) holdfast.Hold {
	z.Helper()
	h := z.await(d, w)
	if !p.accepted() {
		z.Fatal("got the lock by an attempt, want a grant")
	}
	return h
}

// wantNoGrant returns the hold of w, which must promptly acquire the lock itself.
func (z *scene) wantNoGrant(p *peer, w *fixture.Waiter) holdfast.Hold {
	z.Helper()
	h := z.await(moment, w)
	if message := p.lastGrant.Load(); message != "" {
		z.Errorf("got the grant %q, want none", message)
	}
	return h
}

// wantGrantInRedis fails the test unless the lock has the short lease of a grant.
func (z *scene) wantGrantInRedis() {
	z.Helper()
	if ttl := z.TTL(); !advisory.IsGrantTTL(ttl) {
		z.Fatalf("got a TTL of %v, want nearly %v", ttl, advisory.GrantLease)
	}
}

// wantFullLease fails the test unless h alone holds the lock, with the default lease.
func (z *scene) wantFullLease(h holdfast.Hold) {
	z.Helper()
	owners := z.Owners()
	delete(owners, "mode")
	if len(owners) != 1 || owners[h.Owner()] != "1" {
		z.Errorf("got the owners %v, want only %s with a count of 1", owners, h.Owner())
	}
	if ttl := z.TTL(); ttl < fullLease-time.Second {
		z.Errorf("got a TTL of %v, want nearly %v", ttl, fullLease)
	}
}

func (z *scene) wantWaiting(w *fixture.Waiter) {
	z.Helper()
	select {
	case <-w.Done:
		z.Fatalf("the call returned (error: %v) while another client holds the lock, want it to wait", w.Err)
	default:
	}
}

// A candidate is what an entry in the queue reveals of its waiter.
type candidate struct{ random, owner, channel string }

// lastEntry returns the demand, number and channel of the last entry in the queue.
func (z *scene) lastEntry() []string {
	z.Helper()
	entries, err := z.Server.Do(z.Ctx(), "ZRANGE", keys.AdvisoryQueue("orders"), -1, -1).StringSlice()
	if err != nil || len(entries) == 0 {
		z.Fatalf("got the entries %v and the error %v, want one entry", entries, err)
	}
	return strings.SplitN(entries[0], "/", 3)
}

// lastCandidate decodes the last entry in the queue.
func (z *scene) lastCandidate() candidate {
	z.Helper()
	parts := z.lastEntry()
	if !strings.HasPrefix(parts[1], "0") {
		z.Fatalf("got the entry %q, want one that names an owner", parts)
	}
	names := strings.Split(parts[2], ":")
	c := candidate{random: parts[1][1:19], owner: names[len(names)-2] + ":" + parts[1][19:], channel: parts[2]}
	if z.kind == write {
		c.owner += ":write"
	}
	return c
}

// grant returns the message of the first grant of a run.
func (c candidate) grant() string { return "grant " + c.random + " " + c.owner + " 1" }
