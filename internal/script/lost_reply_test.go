package script

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// Whether the request or its reply is lost, the outcome is Unknown, and neither the
// Sender nor go-redis sends the command again.
func TestACommandWithoutAReplyIsNotResent(t *testing.T) {
	for name, d := range map[string]faultproxy.Decision{
		"reply lost":   faultproxy.DropReply,
		"reset after":  faultproxy.ResetAfter,
		"reset before": faultproxy.ResetBefore,
		"request lost": faultproxy.DropRequest,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			proxy, server, rdb := startProxiedServer(t)
			s := newSender(t, rdb)
			awaitReplies(t, s.Start(op(add, "warm", ""))) // loads the program
			proxy.OnNext("EVALSHA", d)
			got := awaitReplies(t, s.Start(op(add, "k", "")))
			if ClassOf(got[0].Err) != Unknown {
				t.Errorf("got %v of class %d, want Unknown", got[0].Err, ClassOf(got[0].Err))
			}
			want := map[bool]string{true: "1", false: ""}[d == faultproxy.DropReply || d == faultproxy.ResetAfter]
			if n, _ := server.Do(t.Context(), "GET", "k").Text(); n != want {
				t.Errorf("executions: got %q, want %q", n, want)
			}
		})
	}
}

// go-redis normally resends a command whose reply is lost. With every reply lost, the
// outcome is Unknown and the script is executed only once, which makes 2 with the call
// that loads the program. Versions before 9.19 ignore NoRetry.
func TestGoRedisRespectsNoRetry(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]faultproxy.Decision{"reply dropped": faultproxy.DropReply, "connection reset": faultproxy.ResetAfter} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			proxy := faultproxy.New(t, server.Addr(), 1)
			rdb := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 100 * time.Millisecond, MaxRetries: 3, MaxRetryBackoff: time.Millisecond})
			t.Cleanup(func() { _ = rdb.Close() })
			s := newSender(t, rdb)
			awaitReplies(t, s.Start(op(add, name, ""))) // loads the program
			proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Name == "EVALSHA" {
					return lost
				}
				return faultproxy.Pass
			})
			if reply := awaitReplies(t, s.Start(op(add, name, "")))[0]; ClassOf(reply.Err) != Unknown {
				t.Errorf("got %v, want an unknown outcome", reply.Err)
			}
			time.Sleep(100 * time.Millisecond) // long enough for three retries by go-redis
			if n, err := server.Do(t.Context(), "GET", name).Int(); n != 2 || err != nil {
				t.Errorf("got %d executions (%v), want 2", n, err)
			}
		})
	}
}

// The first command of a pipeline gets its reply, and the second times out. go-redis sets
// the error on both, but only the second has an unknown outcome.
func TestAReplyIsKeptIfTheRestOfItsPipelineIsLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		rdb := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 300 * time.Millisecond})
		defer func() { _ = rdb.Close() }()
		s := newSender(t, rdb)
		awaitReplies(t, s.Start(op(add, "warm", ""))) // loads the program
		s.Topology.bySlot.Store(true)                 // makes each key a separate command
		proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if slices.Contains(c.Args, "second") {
				return faultproxy.DropReply
			}
			return faultproxy.Pass
		})
		got := awaitReplies(t, s.Start(op(add, "a", "first"), op(add, "b", "second")))
		if got[0].Err != nil || len(got[0].Values) != 2 || got[0].Values[1] != "first" {
			t.Errorf("the first operation: got %v, want its reply", got[0])
		}
		if ClassOf(got[1].Err) != Unknown {
			t.Errorf("the second operation: got %v, want an unknown outcome", got[1])
		}
	})
}

// forwardingHook replaces each command with a new one that has its arguments as
// strings, and sends that through another client. The writeTracker is thus never written.
func forwardingHook(own *redis.Client) redis.Hook {
	return redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, _ redis.ProcessHook) error {
		var args []any
		for _, arg := range cmd.Args() {
			args = append(args, fmt.Sprint(arg))
		}
		reply, err := own.Do(ctx, args...).Result()
		cmd.(interface{ SetVal(any) }).SetVal(reply)
		cmd.SetErr(err)
		return err
	}}
}

// If the connection breaks during the go-redis handshake, the class is NotExecuted. That
// requires an earlier reply to have shown that the writeTracker works. Otherwise, and
// once the command is written, the class is Unknown. ConnectionLost is true in every
// case.
func TestACommandThatWasNeverWrittenIsNotExecuted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		warm, hook bool
		lost       string // the command at which the connection breaks
		want       Class
	}{
		"handshake":                        {true, false, "HELLO", NotExecuted},
		"handshake before any reply":       {false, false, "HELLO", Unknown},
		"handshake with a forwarding hook": {true, true, "HELLO", Unknown},
		"the command itself":               {true, false, "EVALSHA", Unknown},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			const idle = 100 * time.Millisecond // go-redis then closes the connection, and dials a new one
			proxy, _, rdb := startProxiedServer(t, func(o *redis.Options) { o.ConnMaxIdleTime = idle })
			if c.hook {
				own := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), MaxRetries: -1, ConnMaxIdleTime: idle})
				t.Cleanup(func() { _ = own.Close() })
				rdb.AddHook(forwardingHook(own))
			}
			s := newSender(t, rdb)
			if c.warm {
				for _, reply := range awaitReplies(t, s.Start(op(add, "warm", ""))) {
					if reply.Err != nil {
						t.Fatal(reply.Err)
					}
				}
			}
			proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
				if cmd.Name == c.lost {
					return faultproxy.ResetBefore
				}
				return faultproxy.Pass
			})
			time.Sleep(3 * idle)
			got := awaitReplies(t, s.Start(op(add, "a", ""), op(size, "b")))
			for _, reply := range got {
				if ClassOf(reply.Err) != c.want || !ConnectionLost(reply.Err) {
					t.Errorf("got %v of class %d (ConnectionLost: %v), want class %d and a lost connection", reply.Err, ClassOf(reply.Err), ConnectionLost(reply.Err), c.want)
				}
			}
		})
	}
}

// go-redis follows a redirect, and the other node executes the command. If that reply is
// lost, go-redis may keep MOVED as the error, which must not count as not executed.
func TestALostReplyAfterARedirectIsUnknown(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	from := cluster.MasterOf("a")
	to := cluster.Nodes[0]
	if to == from {
		to = cluster.Nodes[1]
	}
	moving, stays := twoKeysOn(cluster, from, "a"), twoKeysOn(cluster, to, "b")
	proxy := faultproxy.New(t, to.Addr(), 1)
	s := newSender(t, cluster.Client(t, func(o *redis.ClusterOptions) {
		o.ReadTimeout = redistest.ShortLease
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == to.Addr() {
				addr = proxy.Addr()
			}
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		}
	}))
	awaitReplies(t, s.Start(op(add, stays[0], ""))) // load the program on both nodes, and the slot map
	awaitReplies(t, s.Start(op(add, moving[0], ""), op(add, moving[1], "")))
	for _, key := range moving {
		cluster.MoveSlot(t, keys.Slot(key), from, to)
	}

	open := make(chan struct{})
	defer close(open)
	proxy.OnNext("EVALSHA", faultproxy.Gate(open))
	got := awaitReplies(t, s.Start(op(add, moving[0], ""), op(add, moving[1], "")))
	for i, key := range moving {
		if n, err := to.Do(t.Context(), "GET", key).Int(); n != 2 || err != nil {
			t.Fatalf("%s: got %d, %v, want an execution on the new node", key, n, err)
		}
		if class := ClassOf(got[i].Err); class != Unknown {
			t.Errorf("%s: got class %d of %v, want Unknown", key, class, got[i].Err)
		}
	}
}

// go-redis retries a cluster pipeline for which it got no connection. If the replies are
// then lost, it keeps the first error on all commands but one. Both operations were
// executed, so that dial error must not make either NotExecuted.
func TestAFailedDialBeforeALostReplyIsUnknown(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		node := redistest.StartClusterNode(t)
		proxy := faultproxy.New(t, node.Addr(), 1)
		var failedDials atomic.Int32 // the number of dials that are still to fail
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{
			Addrs: []string{node.Addr()}, DialerRetries: 1, ReadTimeout: time.Second, ConnMaxIdleTime: time.Second,
			Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				if failedDials.Add(-1) >= 0 {
					return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
				}
				return simnet.Dial(ctx, network, proxy.Addr())
			},
		})
		defer rdb.Close()
		s := newSender(t, rdb)
		awaitReplies(t, s.Start(op(add, "a", ""), op(add, "b", "")))

		time.Sleep(2 * time.Second) // the connections expire
		failedDials.Store(1)
		open := make(chan struct{})
		defer close(open)
		proxy.OnNext("EVALSHA", faultproxy.Gate(open))
		got := awaitReplies(t, s.Start(op(add, "a", ""), op(add, "b", "")))
		for i, key := range []string{"a", "b"} {
			if n, err := node.Do(t.Context(), "GET", key).Int(); n != 2 {
				t.Fatalf("%s: got %d, %v, want it to have been executed", key, n, err)
			}
			if class := ClassOf(got[i].Err); class != Unknown {
				t.Errorf("%s: got class %d of %v, want Unknown", key, class, got[i].Err)
			}
		}
	})
}
