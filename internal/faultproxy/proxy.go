package faultproxy

import (
	"fmt"
	"hash/maphash"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A Proxy forwards connections to one server. It is safe for concurrent use.
type Proxy struct {
	port  *loopback.Port
	tasks sync.WaitGroup // accept loops and both loops of each connection

	mu                   mutex
	upstream             string
	listener             net.Listener // nil while connections are refused
	closed               bool
	conns                map[int]*conn
	accepted             int
	rules                rules
	corruption           corruption
	seen                 map[string]int
	recent               recent
	log                  []Event
	blackHole            bool
	blackHolePubSub      bool
	blackHoleReplication bool
}

// A mutex lets virtual time advance while a goroutine waits for it, which a sync.Mutex does not.
// Its holder may be in a test's Decide function that waits for Redis.
type mutex chan struct{}

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }

// closeTimeout catches a hang. Close takes at most the 5 s of a dial that times out.
const closeTimeout = 30 * time.Second

// New starts a proxy to the server at upstream, and closes it when the test ends. If t is
// nil, a failure panics and the caller must call Close.
//
// While the server is down, the proxy accepts connections and immediately resets them.
// Use [Proxy.Refuse] to make dials fail.
func New(t testing.TB, upstream string, seed uint64) *Proxy {
	p, err := Listen(upstream, seed)
	if t == nil {
		if err != nil {
			panic(err)
		}
		return p
	}
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.closeWithin(t, closeTimeout) })
	return p
}

func (p *Proxy) closeWithin(t testing.TB, timeout time.Duration) {
	t.Helper()
	closed := make(chan struct{})
	go func() { // ends with Close
		p.Close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(timeout):
		t.Errorf("faultproxy: Close has not returned after %v; connections left: %v", timeout, p.Conns())
	}
}

// Listen is like [New] for use outside a test. The caller must close the proxy.
func Listen(upstream string, seed uint64) (*Proxy, error) {
	port, err := loopback.Hold()
	if err != nil {
		return nil, err
	}
	p := &Proxy{
		upstream: upstream, port: port, mu: make(mutex, 1), rules: rules{seed: seed},
		conns: map[int]*conn{}, seen: map[string]int{}, recent: recent{seed: maphash.MakeSeed()},
	}
	if err := p.Refuse(false); err != nil {
		port.Close()
		return nil, err
	}
	return p, nil
}

// Addr returns the address that clients connect to.
func (p *Proxy) Addr() string { return p.port.Addr() }

// Close resets every connection, stops listening and waits for the proxy's goroutines.
// Held requests and replies are dropped.
func (p *Proxy) Close() {
	_ = p.Refuse(true)
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.KillAll()
	p.tasks.Wait()
	p.port.Close()
}

// Refuse sets whether new connections are refused. Existing ones are not affected.
func (p *Proxy) Refuse(on bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case on && p.listener != nil:
		err := p.listener.Close()
		p.listener = nil
		return err
	case !on && p.listener == nil && !p.closed:
		listener, err := simnet.Listen(p.Addr())
		if err != nil {
			return fmt.Errorf("faultproxy: %w", err)
		}
		p.listener = listener
		p.tasks.Go(func() { p.accept(listener) }) // ends when the listener is closed
	}
	return nil
}

func (p *Proxy) accept(listener net.Listener) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		p.tasks.Go(func() { p.serve(client.(simnet.Conn)) }) // ends with its connection
	}
}

// KillAll resets every connection.
func (p *Proxy) KillAll() {
	p.mu.Lock()
	all := slices.Collect(maps.Values(p.conns))
	p.mu.Unlock()
	for _, c := range all {
		c.reset()
	}
}

// Redirect forwards new connections to another server and resets the existing ones, as
// the endpoint of a managed service does in a failover.
func (p *Proxy) Redirect(upstream string) {
	p.mu.Lock()
	p.upstream = upstream
	old := slices.Collect(maps.Values(p.conns))
	p.mu.Unlock()
	for _, c := range old {
		c.reset()
	}
}

// BlackHole makes every connection half-open. Connections stay established and new ones
// are accepted, but nothing is forwarded in either direction, not even the server's EOF.
//
// After it is switched off, connections that lost data or were opened meanwhile stay
// half-open. Those that were idle work again.
func (p *Proxy) BlackHole(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blackHole = on
}

// BlackHolePubSub is like [Proxy.BlackHole], but affects a connection only once it has
// sent SUBSCRIBE, PSUBSCRIBE or SSUBSCRIBE.
func (p *Proxy) BlackHolePubSub(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blackHolePubSub = on
}

// BlackHoleReplication is like [Proxy.BlackHole], but affects a connection only once it
// has sent SYNC or PSYNC, as replicas do.
func (p *Proxy) BlackHoleReplication(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blackHoleReplication = on
}

// BlackHoleOne makes one connection half-open permanently, and reports whether it exists.
// Its number is the Conn field of a Command or an Event.
func (p *Proxy) BlackHoleOne(number int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.conns[number]
	if c != nil {
		c.dropsRequests, c.dropsReplies = true, true
	}
	return c != nil
}

// Conns returns the sorted numbers of the open connections.
func (p *Proxy) Conns() []int {
	return p.connNumbers(func(*conn) bool { return true })
}

// PubSubConns returns the sorted numbers of the open connections that have subscribed.
func (p *Proxy) PubSubConns() []int {
	return p.connNumbers(func(c *conn) bool { return c.subscribed })
}

func (p *Proxy) connNumbers(match func(*conn) bool) (numbers []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for number, c := range p.conns {
		if match(c) {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// Seen returns the number of commands received, by name. It excludes those that arrive on
// a connection that already drops requests.
func (p *Proxy) Seen() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.seen)
}

// Log returns the faults that have taken effect so far.
func (p *Proxy) Log() []Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.log)
}

func (p *Proxy) record(c Command, d Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, Event{c, d, time.Now()})
}
