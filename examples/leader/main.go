// Leader: leader election for an HTTP service. Every process accepts requests, and
// followers forward them to the leader, whose address is the lock's value. If the leader
// crashes, another process takes over within 5 seconds. Try it with:
//
//	curl localhost:8080
//
// Set ADDR=127.0.0.1:8081, and the same REDIS_URL, to start a second instance. ADDR must be
// an address that the other processes can reach. They forward requests to it over plain HTTP.
// Followers trust the value, so restrict access to Redis and the network. An observation
// can be stale, so a process serves requests only while its own hold is valid, and never
// forwards a request twice.
//
//   - Without a reachable leader, the response is 503 with Retry-After.
//   - If the leader fails during a request or takes over 3 seconds, a follower responds with
//     502. The work may have been done.
//   - On SIGTERM, the leader finishes its requests and then releases the lock.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

const (
	requestTimeout  = 3 * time.Second // also the grace period of a shutdown
	forwardedHeader = "Forwarded-To-Leader"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	listener, err := listen(cmp.Or(os.Getenv("ADDR"), "127.0.0.1:8080"))
	if err != nil {
		log.Fatal(err)
	}
	address := listener.Addr().String()
	log.Print("listening on ", address)

	lock := client.RLock("lock:example:leader",
		holdfast.WithValue(address), holdfast.WithRenewedLease(5*time.Second))
	s := &service{transport: &http.Transport{IdleConnTimeout: 30 * time.Second}}
	s.work = func(w http.ResponseWriter, r *http.Request) {
		// Your handler goes here. When r.Context() is canceled, it must stop and respond
		// with an error, because another process may be the leader. Give a write
		// context.WithoutCancel and its own timeout, so that it ends before a handover.
		fmt.Fprintln(w, "served by", address)
	}
	if err := s.run(ctx, lock, listener); err != nil {
		log.Fatal(err)
	}
}

// listen refuses a wildcard address, with which followers could not reach this process.
func listen(address string) (net.Listener, error) {
	tcp, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, err
	}
	if tcp.IP == nil || tcp.IP.IsUnspecified() {
		return nil, fmt.Errorf("ADDR %q needs a host that the other processes can reach", address)
	}
	return net.Listen("tcp", tcp.String())
}

// A service handles requests while it is the leader, and forwards them otherwise.
type service struct {
	work      http.HandlerFunc
	transport http.RoundTripper

	hold   atomic.Pointer[holdfast.Hold]   // the latest hold, which may have ended
	leader atomic.Pointer[holdfast.Holder] // the latest observation, which may be stale
}

// run serves until ctx is done or a part of the service fails.
func (s *service) run(ctx context.Context, lock holdfast.Lock, listener net.Listener) error {
	running, stop := context.WithCancelCause(ctx)
	server := &http.Server{Handler: s, ReadTimeout: requestTimeout, IdleTimeout: time.Minute}
	var connections sync.WaitGroup // each ends after its handler has returned
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			connections.Add(1)
		case http.StateClosed, http.StateHijacked:
			connections.Done()
		}
	}
	drained := make(chan struct{})
	lead := func(ctx context.Context, hold holdfast.Hold) error {
		s.hold.Store(&hold)
		log.Print("elected leader")
		select {
		case <-hold.Done(): // lost
			return nil
		case <-drained: // keep the lock until the requests in progress have finished
			return hold.Unlock(ctx) // no write is left, so the next leader needs no lock delay
		}
	}
	var tasks sync.WaitGroup
	tasks.Go(func() { stop(holdfast.Lead(running, lock, lead)) })
	tasks.Go(func() { stop(s.follow(running, lock)) })
	tasks.Go(func() { stop(server.Serve(listener)) })
	<-running.Done()

	grace, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if server.Shutdown(grace) != nil {
		_ = server.Close()
	}
	// Wait for every handler, or its write could take effect under the next leader.
	connections.Wait()
	close(drained) // releases the lock, so the next leader does not wait for the lease
	tasks.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(running)
}

// follow tracks the leader until ctx is done.
func (s *service) follow(ctx context.Context, lock holdfast.Lock) error {
	for holder, err := range holdfast.Observe(ctx, lock) {
		if err != nil {
			return err // not an outage: Observe waits for those to end
		}
		s.leader.Store(&holder) // holder.Value is the address, or empty
		log.Printf("the leader is %q", holder.Value)
	}
	return nil
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	hold, leader := s.hold.Load(), s.leader.Load()
	switch {
	case hold != nil && (*hold).Err() == nil: // only a valid hold makes this process the leader
		s.work(w, r.WithContext((*hold).Context(ctx)))
	case leader == nil || leader.Value == "":
		noLeader(w)
	case r.Header.Get(forwardedHeader) != "": // a second hop could start a loop
		noLeader(w)
	default:
		s.forward(w, r.WithContext(ctx), leader.Value)
	}
}

func (s *service) forward(w http.ResponseWriter, r *http.Request, address string) {
	proxy := httputil.ReverseProxy{
		Transport: s.transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: address})
			r.SetXForwarded()
			r.Out.Header.Set(forwardedHeader, "1")
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			log.Printf("forward to %q: %v", address, err)
			if op := new(net.OpError); errors.As(err, &op) && op.Op == "dial" {
				noLeader(w)
			} else { // the leader may have done the work, so do not invite a retry
				http.Error(w, "the leader did not respond", http.StatusBadGateway)
			}
		},
	}
	proxy.ServeHTTP(w, r)
}

// noLeader refuses a request whose work has not started.
func noLeader(w http.ResponseWriter) {
	w.Header().Set("Retry-After", "1")
	http.Error(w, "no leader, try again later", http.StatusServiceUnavailable)
}
