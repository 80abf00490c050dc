package overload

import (
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A slowServer is a Redis server with limited throughput, for tests in virtual time.
//
// It imitates the event loop of Redis. One iteration executes the commands that have
// arrived, one after another, and only then writes their replies, the last one first. A
// PING thus waits for the commands before it, but its reply may arrive just before
// theirs.
type slowServer struct {
	*fixture.Env
	// proxied makes the server reply immediately to PING and to the handshake, as a proxy
	// does that handles them itself. Set it before the first slow operation.
	proxied bool

	mu        sync.Mutex
	opTime    time.Duration   // execution time of one operation on a job
	load      load            // since the last call of setOpTime
	gates     []chan struct{} // hold back the replies of the next iteration
	work      time.Duration   // execution time of the next iteration
	iterating bool
}

// A load is what a slowServer has received.
type load struct{ ops, pings, dials int }

// jobKey matches the keys whose operations a slowServer counts and delays.
var jobKey = regexp.MustCompile(`^job:\d+$`)

// newSlowServer returns a server that is fast until setOpTime is called, with a client
// that has go-redis's default timeouts.
func newSlowServer(t *testing.T, opts ...holdfast.Option) *slowServer {
	z := &fixture.Env{T: t, Server: redistest.Start(t)}
	z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
	z.RDB = z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })
	z.Client = z.NewClient(z.RDB, opts...)
	s := &slowServer{Env: z}
	// Let the client load its program and learn that operations may share a command.
	for range 2 {
		s.forEachJob(20, func(i int) { _, _ = z.Client.RLock(fixture.JobName(i)).IsLocked(z.Ctx()) })
		time.Sleep(time.Second)
	}
	// The first search for a verified connection takes one more PING than later ones.
	_, err := z.Client.RLock("warm-up").ForceUnlock(z.Ctx())
	z.WantError("ForceUnlock", err, nil)
	z.Proxy.Decide(s.receive)
	t.Cleanup(func() { s.setOpTime(0) }) // before the client closes
	return s
}

// forEachJob calls f concurrently for n jobs, and waits for the calls.
func (*slowServer) forEachJob(n int, f func(i int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
}

// setOpTime sets the execution time of one operation, and resets the load.
func (s *slowServer) setOpTime(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opTime, s.load = d, load{}
}

func (s *slowServer) received() load {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.load
}

// wantAtMost checks the number of operations and PINGs that the server has received.
func (s *slowServer) wantAtMost(ops, pings int) {
	s.Helper()
	got := s.received()
	s.Logf("the server received %+v", got)
	if got.ops > ops || got.pings > pings {
		s.Errorf("got %d operations and %d PINGs, want at most %d and %d", got.ops, got.pings, ops, pings)
	}
}

// runLongCommand occupies the server for d, with a command that holdfast did not send.
func (s *slowServer) runLongCommand(d time.Duration) {
	s.mu.Lock()
	s.work += d
	s.mu.Unlock()
	s.WantError("ECHO", s.RDB.Echo(s.Ctx(), "").Err(), nil)
}

// killConnections makes all existing connections unresponsive without closing them.
func (s *slowServer) killConnections() {
	for _, number := range s.Proxy.Conns() {
		s.Proxy.BlackHoleOne(number)
	}
}

// receive counts a command and adds it to the next iteration.
func (s *slowServer) receive(c faultproxy.Command) faultproxy.Decision {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []string
	switch c.Name {
	case "HELLO":
		s.load.dials++
	case "PING":
		s.load.pings++
	case "RESTORE":
		keys = c.Args[:1]
	case "EVALSHA":
		n, _ := strconv.Atoi(c.Args[1])
		keys = c.Args[2 : 2+n]
	}
	if s.proxied && keys == nil {
		return faultproxy.Pass
	}
	for _, key := range keys {
		if jobKey.MatchString(key) && !c.Runs("server.identify") { // a probe does no work on its key
			s.load.ops++
			s.work += s.opTime
		}
	}
	gate := make(chan struct{})
	s.gates = append(s.gates, gate)
	if !s.iterating {
		s.iterating = true
		go s.runEventLoop()
	}
	return faultproxy.Gate(gate)
}

// runEventLoop runs iterations until no command is waiting.
func (s *slowServer) runEventLoop() {
	for {
		time.Sleep(time.Microsecond) // collect the commands that are sent at this instant
		s.mu.Lock()
		gates, work := s.gates, s.work
		s.gates, s.work, s.iterating = nil, 0, len(gates) > 0
		s.mu.Unlock()
		if len(gates) == 0 {
			return
		}
		time.Sleep(work)
		for i := len(gates) - 1; i >= 0; i-- {
			close(gates[i])
			time.Sleep(time.Nanosecond)
		}
	}
}
