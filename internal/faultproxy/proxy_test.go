package faultproxy

import (
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// hangTimeout only catches a hang. Every step takes far less.
const hangTimeout = 10 * time.Second

// dial returns a client of the proxy that has one connection and never retries.
func dial(t *testing.T, p *Proxy, protocol int) *redis.Client {
	t.Helper()
	c := redis.NewClient(&redis.Options{
		Addr: p.Addr(), Protocol: protocol, PoolSize: 1, MaxRetries: -1, DialerRetries: 1,
		ReadTimeout: hangTimeout, DisableIdentity: true,
	})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// shortTimeout is the read timeout for a reply that the test has dropped. On a busy
// machine, it is too short for a reply that does arrive.
const shortTimeout = 125 * time.Millisecond

// withShortTimeout runs a command that stays unanswered. The client must already be
// connected.
func withShortTimeout(c *redis.Client, command func() error) error {
	c.Options().ReadTimeout = shortTimeout
	defer func() { c.Options().ReadTimeout = hangTimeout }()
	return command()
}

// awaitFaults waits until n faults have taken effect. The client's error does not prove
// that, because it may time out before its command reaches the server.
func awaitFaults(t *testing.T, p *Proxy, n int) {
	t.Helper()
	redistest.Eventually(t, hangTimeout, "the fault takes effect", func() bool { return len(p.Log()) == n })
}

// readCounter reads the key "n" directly from the server.
func readCounter(t *testing.T, s *redistest.Server) int {
	t.Helper()
	n, err := s.Do(t.Context(), "GET", "n").Int()
	if err != nil && !errors.Is(err, redis.Nil) {
		t.Fatal(err)
	}
	return n
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

// Each fault hits the second of three INCRs. The client sees a timeout or a reset, and
// the server executes the command only if the fault concerns the reply. The third INCR
// succeeds, Log has only the second, and Seen counts all three.
func TestDropsAndResetsAffectOnlyTheSelectedCommand(t *testing.T) {
	s := redistest.Start(t)
	// In RESP3, go-redis first checks for push messages, consumes the reset there, and
	// then reports EOF. TestResetsReachTheClientAsECONNRESET checks the raw error.
	isReset := func(err error) bool { return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) }
	for _, test := range []struct {
		decision Decision
		executed bool
		timesOut bool
	}{
		{DropReply, true, true},
		{ResetAfter, true, false},
		{DropRequest, false, true},
		{ResetBefore, false, false},
	} {
		for _, protocol := range []int{2, 3} {
			t.Run(test.decision.String(), func(t *testing.T) {
				p := New(t, s.Addr(), 1)
				c := dial(t, p, protocol)
				before := readCounter(t, s)
				if err := c.Incr(t.Context(), "n").Err(); err != nil {
					t.Fatalf("first: %v", err)
				}
				p.OnNext("incr", test.decision)
				second := func() error { return c.Incr(t.Context(), "n").Err() }
				if test.timesOut {
					if err := withShortTimeout(c, second); !isTimeout(err) {
						t.Errorf("second: got %v, want a timeout", err)
					}
				} else if err := second(); !isReset(err) {
					t.Errorf("second: got %v, want a reset", err)
				}
				awaitFaults(t, p, 1)
				want := before + 1
				if test.executed {
					want++
				}
				if got := readCounter(t, s); got != want {
					t.Errorf("counter after the fault: got %d, want %d", got, want)
				}
				if got, err := c.Incr(t.Context(), "n").Result(); err != nil || int(got) != want+1 {
					t.Errorf("third, on a new connection: got %d, %v, want %d", got, err, want+1)
				}
				log := p.Log()
				if len(log) != 1 || log[0].N != 2 || log[0].Name != "INCR" || log[0].Decision != test.decision {
					t.Errorf("log: got %v, want the second INCR", log)
				}
				if got := p.Seen()["INCR"]; got != 3 {
					t.Errorf("seen: got %d, want 3", got)
				}
			})
		}
	}
}

func TestResetsReachTheClientAsECONNRESET(t *testing.T) {
	s := redistest.Start(t)
	for _, decision := range []Decision{ResetAfter, ResetBefore} {
		p := New(t, s.Addr(), 1)
		p.OnNext("PING", decision)
		conn, err := net.DialTimeout("tcp", p.Addr(), hangTimeout)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(hangTimeout))
		if _, err := conn.Write([]byte("PING\r\n")); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%v: got %v, want %v", decision, err, syscall.ECONNRESET)
		}
	}
}

// The replies before the dropped one arrive, and the commands after it are still
// executed.
func TestDropReplyInAPipelineDropsAllLaterReplies(t *testing.T) {
	s := redistest.Start(t)
	p := New(t, s.Addr(), 1)
	c := dial(t, p, 3)
	if err := c.Ping(t.Context()).Err(); err != nil { // connect
		t.Fatal(err)
	}
	p.Decide(func(c Command) Decision {
		if c.Name == "ECHO" && c.N == 3 {
			return DropReply
		}
		return Pass
	})
	pipe := c.Pipeline()
	echoes := []*redis.StringCmd{
		pipe.Echo(t.Context(), "a\r\nb"), pipe.Echo(t.Context(), ""), pipe.Echo(t.Context(), "lost"), pipe.Echo(t.Context(), "after"),
	}
	pipe.Incr(t.Context(), "n")
	exec := func() error { _, err := pipe.Exec(t.Context()); return err }
	if err := withShortTimeout(c, exec); !isTimeout(err) {
		t.Errorf("pipeline: got %v, want a timeout", err)
	}
	for i, want := range []string{"a\r\nb", ""} {
		if got := echoes[i].Val(); got != want { // go-redis gives each command the pipeline's error
			t.Errorf("echo %d: got %q, want %q", i, got, want)
		}
	}
	for i, echo := range echoes[2:] {
		if echo.Val() != "" {
			t.Errorf("echo %d after the drop: got %q, want nothing", i, echo.Val())
		}
	}
	redistest.Eventually(t, hangTimeout, "the command after the lost reply is executed", func() bool { return readCounter(t, s) == 1 })
}

// While it is closed, Gate holds the reply to an executed command, and GateRequest holds
// the command itself. Once open, the reply arrives and the command has run once. A held
// request is executed even if its client has disconnected meanwhile.
func TestGatesHoldAReplyOrARequestUntilTheyOpen(t *testing.T) {
	s := redistest.Start(t)
	for _, test := range []struct {
		name     string
		decision func(<-chan struct{}) Decision
		held     int // the counter while the gate is closed
	}{
		{"a reply", Gate, 1},
		{"a request", GateRequest, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := New(t, s.Addr(), 1)
			c := dial(t, p, 3)
			before := readCounter(t, s)
			open, replied := make(chan struct{}), make(chan error, 1)
			p.OnNext("INCR", test.decision(open))
			go func() { replied <- c.Incr(t.Context(), "n").Err() }() // ends when the gate opens
			awaitFaults(t, p, 1)
			if got := readCounter(t, s) - before; got != test.held {
				t.Errorf("executed at the closed gate: got %d, want %d", got, test.held)
			}
			select {
			case err := <-replied:
				t.Errorf("reply at the closed gate: got %v, want none", err)
			default:
			}
			close(open)
			select {
			case err := <-replied:
				if err != nil {
					t.Errorf("reply at the open gate: got %v, want nil", err)
				}
			case <-time.After(2 * hangTimeout): // longer than the client's read timeout
				t.Fatalf("reply at the open gate: got none in %v", 2*hangTimeout)
			}
			if got := readCounter(t, s) - before; got != 1 {
				t.Errorf("executed at the open gate: got %d, want 1", got)
			}
		})
	}

	t.Run("a request whose client has gone is executed late", func(t *testing.T) {
		p := New(t, s.Addr(), 1)
		c := dial(t, p, 3)
		if err := c.Ping(t.Context()).Err(); err != nil { // connect
			t.Fatal(err)
		}
		before := readCounter(t, s)
		open := make(chan struct{})
		p.OnNext("INCR", GateRequest(open))
		incr := func() error { return c.Incr(t.Context(), "n").Err() }
		if err := withShortTimeout(c, incr); !isTimeout(err) {
			t.Errorf("incr: got %v, want a timeout", err)
		}
		awaitFaults(t, p, 1)
		_ = c.Close()
		close(open)
		redistest.Eventually(t, hangTimeout, "the late request is executed", func() bool { return readCounter(t, s) == before+1 })
	})
}

func TestDelayReplyDelaysTheReplyByItsDuration(t *testing.T) {
	s := redistest.Start(t)
	p := New(t, s.Addr(), 1)
	c := dial(t, p, 3)
	p.OnNext("PING", DelayReply(50*time.Millisecond))
	begin := time.Now()
	if err := c.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took < 50*time.Millisecond {
		t.Errorf("delayed ping: took %v, want at least 50ms", took)
	}
}

func TestDecideSelectsCommandsByTheirArguments(t *testing.T) {
	s := redistest.Start(t)
	p := New(t, s.Addr(), 1)
	c := dial(t, p, 3)
	p.Decide(func(command Command) Decision {
		if command.Name == "SET" && command.Args[0] == "bad" {
			return ResetBefore
		}
		return Pass
	})
	for key, want := range map[string]bool{"good": true, "bad": false} {
		if err := c.Set(t.Context(), key, "v", 0).Err(); (err == nil) != want {
			t.Errorf("set %s: got %v, want success: %v", key, err, want)
		}
	}
}

// The same seed yields the same 1000 decisions, and another seed different ones. The
// count of each decision is within 20% of what its probability predicts.
func TestRandomFaultsFollowTheSeedAndTheProbabilities(t *testing.T) {
	run := func(seed uint64) (decisions []string) {
		r := rules{seed: seed, random: map[string][]Chance{"*": {{0.2, DropReply}, {0.3, ResetAfter}}}}
		for n := range 1000 {
			decisions = append(decisions, r.decisionFor(Command{Name: "EVALSHA", N: n, Conn: n % 7}).String())
		}
		return decisions
	}
	first := run(1)
	if !reflect.DeepEqual(first, run(1)) {
		t.Error("the same seed: got different decisions, want the same")
	}
	if reflect.DeepEqual(first, run(2)) {
		t.Error("another seed: got the same decisions, want different ones")
	}
	got := map[string]int{}
	for _, decision := range first {
		got[decision]++
	}
	for decision, want := range map[string]int{"pass": 500, "drop reply": 200, "reset after": 300} {
		if got[decision] < want*8/10 || got[decision] > want*12/10 {
			t.Errorf("%s: got %d of 1000, want about %d", decision, got[decision], want)
		}
	}
}

// During Refuse, a dial gets ECONNREFUSED while an existing connection still works.
// Afterwards, the proxy accepts connections at the same address again.
func TestRefuseRejectsOnlyNewConnections(t *testing.T) {
	s := redistest.Start(t)
	p := New(t, s.Addr(), 1)
	for range 3 {
		old := dial(t, p, 3)
		if err := old.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		if err := p.Refuse(true); err != nil {
			t.Fatal(err)
		}
		if _, err := net.DialTimeout("tcp", p.Addr(), hangTimeout); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial: got %v, want %v", err, syscall.ECONNREFUSED)
		}
		if err := old.Ping(t.Context()).Err(); err != nil {
			t.Errorf("ping on an old connection: %v", err)
		}
		if err := p.Refuse(false); err != nil {
			t.Fatal(err)
		}
	}
}

func TestKillAllResetsConnectionsAndAcceptsNewOnes(t *testing.T) {
	s := redistest.Start(t)
	p := New(t, s.Addr(), 1)
	conn, err := net.DialTimeout("tcp", p.Addr(), hangTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	redistest.Eventually(t, hangTimeout, "the connection exists", func() bool { return len(p.Conns()) == 1 })
	p.KillAll()
	_ = conn.SetDeadline(time.Now().Add(hangTimeout))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: got %v, want %v", err, syscall.ECONNRESET)
	}
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	if err := dial(t, p, 3).Ping(ctx).Err(); err != nil {
		t.Errorf("ping on a new connection: %v", err)
	}
}

// OnNew passes a duplicate of an earlier command, and applies once to the next new one.
func TestOnNewSkipsDuplicates(t *testing.T) {
	p := New(t, redistest.Start(t).Addr(), 1)
	c := dial(t, p, 2)
	incr := func(key string) error { return c.Incr(t.Context(), key).Err() }
	if err := incr("n"); err != nil {
		t.Fatal(err)
	}
	p.OnNew("INCR", ResetBefore)
	if err := incr("n"); err != nil {
		t.Errorf("the duplicate: got %v, want nil", err)
	}
	if err := incr("m"); err == nil {
		t.Error("the first new command: got nil, want an error")
	}
	if err := incr("o"); err != nil {
		t.Errorf("the second new command: got %v, want nil", err)
	}
}

// Once each node announces its proxy's address, a command and its retry both pass through
// the proxy of the key's master.
func TestClusterClientsUseTheAnnouncedProxies(t *testing.T) {
	redistest.NeedRedis(t, 7, 0, "a running node keeps its announced port")
	c := redistest.StartCluster(t, 2, 1)
	proxies := map[*redistest.Server]*Proxy{}
	for i, node := range c.Nodes {
		proxies[node] = New(t, node.Addr(), uint64(i))
		if err := c.Announce(t.Context(), node, proxies[node].Addr()); err != nil {
			t.Fatal(err)
		}
	}
	redistest.Eventually(t, hangTimeout, "the replicas replicate through the proxies", func() bool { return c.Healthy() == nil })

	client := c.Client(t)
	master := proxies[c.MasterOf("orders")]
	master.OnNext("INCR", ResetBefore)
	if got, err := client.Incr(t.Context(), "orders").Result(); err != nil || got != 1 {
		t.Errorf("incr: got %d, %v, want 1 after a retry by go-redis", got, err)
	}
	if got := master.Seen()["INCR"]; got != 2 {
		t.Errorf("commands through the master's proxy: got %d, want 2", got)
	}
}

func TestRedirectMovesClientsToAnotherServer(t *testing.T) {
	from, to := redistest.Start(t), redistest.Start(t)
	p := New(t, from.Addr(), 1)
	c := dial(t, p, 3)
	if err := c.Incr(t.Context(), "n").Err(); err != nil {
		t.Fatal(err)
	}
	p.Redirect(to.Addr())
	_ = c.Ping(t.Context()) // may fail on the connection that was reset
	if err := c.Incr(t.Context(), "n").Err(); err != nil {
		t.Fatal(err)
	}
	if got := [2]int{readCounter(t, from), readCounter(t, to)}; got != [2]int{1, 1} {
		t.Errorf("commands on the old and new server: got %v, want one each", got)
	}
}

// Virtual time would stop if the second command waited for a sync.Mutex.
func TestADecisionMayWaitInVirtualTime(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		p := New(t, redistest.Start(t).Addr(), 1)
		p.Decide(func(c Command) Decision {
			if c.Name == "ECHO" {
				time.Sleep(time.Second)
			}
			return Pass
		})
		var callers sync.WaitGroup
		start := time.Now()
		for range 2 {
			callers.Go(func() {
				rdb := redistest.NewClient(&redis.Options{Addr: p.Addr()})
				defer rdb.Close()
				if err := rdb.Echo(t.Context(), "").Err(); err != nil {
					t.Error(err)
				}
			})
		}
		if callers.Wait(); time.Since(start) < 2*time.Second {
			t.Errorf("got both replies after %v, want one decision after the other", time.Since(start))
		}
	})
}
