package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func TestMain(m *testing.M) {
	log.SetOutput(io.Discard)
	os.Exit(m.Run())
}

// A pipeListener accepts in-memory connections, which work in virtual time.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "dial", Err: net.ErrClosed}
	}
}

// An instance is a running service.
type instance struct {
	service
	lock      holdfast.Lock
	transport *http.Transport // connects to this instance
	shutdown  context.CancelFunc
	wait      func() error // returns the result of run
}

// start runs a service until the test ends, and returns when it is idle. A request gets
// status 500 if work fails.
func start(t *testing.T, client *holdfast.Client, work func(context.Context) error) *instance {
	listener := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	i := &instance{
		lock:      client.RLock("lock:leader", holdfast.WithValue("leader"), holdfast.WithRenewedLease(5*time.Second)),
		transport: &http.Transport{DialContext: listener.dial, DisableKeepAlives: true},
		shutdown:  cancel,
		wait:      sync.OnceValue(func() error { return <-ended }),
	}
	i.service.transport = i.transport
	i.work = func(w http.ResponseWriter, r *http.Request) {
		if work(r.Context()) != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}
	go func() { ended <- i.run(ctx, i.lock, listener) }()
	t.Cleanup(func() { _ = i.wait() })
	synctest.Wait()
	return i
}

// follower returns a service that has observed a leader, and reaches it with transport.
func follower(transport http.RoundTripper) *service {
	s := &service{transport: transport}
	s.leader.Store(&holdfast.Holder{Owner: "other:1", Value: "leader"})
	return s
}

// wantStatus sends a request. Only status 503 may invite a retry.
func wantStatus(t *testing.T, s http.Handler, want int) {
	t.Helper()
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", nil))
	if after := w.Header().Get("Retry-After"); w.Code != want || (after != "") != (want == 503) {
		t.Errorf("got status %d and Retry-After %q, want %d", w.Code, after, want)
	}
}

func succeed(context.Context) error { return nil }

func TestTheLeaderInvitesARetryOnlyIfTheWorkDidNotStart(t *testing.T) {
	want := map[outage.Time]int{
		outage.Never: 200, outage.Before: 503, outage.Briefly: 200, outage.During: 500, outage.After: 200,
	}
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		wantStatus(t, start(t, s.Client, s.Work), want[when])
	})
}

func TestALossCancelsTheWorkAndEndsTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leader *instance
		leader = start(t, holdfasttest.NewClient(t), func(ctx context.Context) error {
			holdfasttest.Lose(t, leader.lock)
			if err := context.Cause(ctx); !errors.Is(err, holdfast.ErrLost) {
				t.Errorf("the cause of the work's context: got %v, want ErrLost", err)
			}
			return ctx.Err()
		})
		wantStatus(t, leader, 500)
		synctest.Wait()
		wantStatus(t, leader, 503)

		// The observation is stale, and names this process. Forwarding must not loop.
		leader.leader.Store(&holdfast.Holder{Owner: "stale:1", Value: "leader"})
		began := time.Now()
		wantStatus(t, leader, 503)
		if got := time.Since(began); got != 0 {
			t.Errorf("got a response after %v, want it immediately", got)
		}
	})
}

func TestAHolderWithoutAnAddressIsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		holdfasttest.Busy(t, client.RLock("lock:leader"))
		wantStatus(t, start(t, client, succeed), 503)
	})
}

func TestARequestToAFrozenLeaderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frozen := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe() // the other end never reads
			return conn, nil
		}}
		began := time.Now()
		wantStatus(t, follower(frozen), 502)
		if got := time.Since(began); got != requestTimeout {
			t.Errorf("got a response after %v, want %v", got, requestTimeout)
		}
	})
}

func TestShutdownFinishesRequestsAndThenHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		var first, second *instance
		first = start(t, client, func(ctx context.Context) error {
			first.shutdown()
			time.Sleep(time.Second)
			if second.hold.Load() != nil {
				t.Error("got a second leader during the work of the first, want none")
			}
			return ctx.Err()
		})
		second = start(t, holdfasttest.NewPeer(t, client), succeed)
		began := time.Now()
		wantStatus(t, follower(first.transport), 200)
		if err := first.wait(); err != nil {
			t.Errorf("run: got %v, want nil", err)
		}
		synctest.Wait()
		wantStatus(t, second, 200)
		if got := time.Since(began); got > 2*time.Second {
			t.Errorf("got a new leader after %v, want it within a second of the work's end", got)
		}
		wantStatus(t, follower(first.transport), 503) // the connection is refused
	})
}

// A write that is detached from its request can outlast the request's timeout.
func TestShutdownKeepsTheLockUntilASlowWriteHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leader *instance
		written := make(chan struct{})
		leader = start(t, holdfasttest.NewClient(t), func(context.Context) error {
			defer close(written)
			leader.shutdown()
			time.Sleep(2 * requestTimeout)
			if err := (*leader.hold.Load()).Err(); err != nil {
				t.Errorf("the hold during the write: got %v, want nil", err)
			}
			return nil
		})
		wantStatus(t, follower(leader.transport), 502)
		<-written
	})
}

func TestAClientThatStopsReadingDelaysAShutdownOnlyByTheRequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := start(t, holdfasttest.NewClient(t), func(context.Context) error { return nil })
		conn, err := leader.transport.DialContext(t.Context(), "tcp", "")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: leader\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the response is blocked
		began := time.Now()
		leader.shutdown()
		if err, took := leader.wait(), time.Since(began); err != nil || took != requestTimeout {
			t.Errorf("got %v after %v, want nil after %v", err, took, requestTimeout)
		}
	})
}

func TestAnErrorFromObserveEndsTheService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Lead accepts a multi lock, but Observe does not.
		client := holdfasttest.NewClient(t)
		lock := client.MultiLock(client.RLock("lock:a"), client.RLock("lock:b"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := new(service).run(ctx, lock, &pipeListener{closed: make(chan struct{})}); err == nil {
			t.Error("got nil, want the error of Observe")
		}
	})
}

func TestListenRefusesAWildcardAddress(t *testing.T) {
	for _, address := range []string{":0", "0.0.0.0:0", "[::]:0"} {
		if listener, err := listen(address); err == nil {
			_ = listener.Close()
			t.Errorf("%q: got a listener, want an error", address)
		}
	}
}
