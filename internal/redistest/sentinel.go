package redistest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
)

// failoverTimeout limits the wait for a new master. A failover takes about 3 s, and a
// split vote is repeated after about 6 s. A stall of 2 s puts the sentinels in TILT mode,
// in which they do nothing for 30 s, or for 2 s since Redis 7.0 (see
// shortenSentinelPeriods). A minute covers one TILT period and several votes.
//
// On Redis 6.2, a master that dies during TILT mode may never be replaced. Sentinels
// promote only a replica that was disconnected at most 10 s (ten times
// down-after-milliseconds) before they noticed the failure.
const failoverTimeout = time.Minute

// demotionTimeout limits the time from a failover until every sentinel lists the old
// master as a replica. A sentinel demotes the old master at the first INFO poll after it
// has been up as a master for four publish periods, and sees the result at the next poll.
//
// Before Redis 7.0, sentinels poll every 10 s, so this takes just over 20 s. Since 7.0,
// it takes 3 to 4 s (see shortenSentinelPeriods). One stall can add 30 s of TILT mode and
// 10 s until the next poll, which makes a minute.
const demotionTimeout = time.Minute

// A Sentinel is a master with replicas, monitored by three sentinels with a quorum of
// two. A server counts as down after one second. It is safe for concurrent use.
type Sentinel struct {
	// Name is the master's name in the sentinels' configuration.
	Name string
	// Nodes are the servers; Nodes[0] begins as the master.
	Nodes []*Server
	// Sentinels are the three sentinel processes.
	Sentinels []*Server

	firstAddr string        // the address under which the others know Nodes[0]
	downAfter time.Duration // the initial down-after-milliseconds
}

// StartSentinel starts a master, its replicas and three sentinels, and closes them when
// the test ends. args apply to the master and the replicas. It returns once a failover is
// possible, which takes about two seconds.
func StartSentinel(t testing.TB, replicas int, args ...string) *Sentinel {
	t.Helper()
	return startSentinel(t, (*Server).Addr, time.Second, replicas, args)
}

// StartSentinelVia is like StartSentinel, but the replicas, the sentinels and their
// clients know the first master under the address that via returns for it: that of a
// proxy on 127.0.0.1, with which a test can partition it.
//
// A server counts as down only after downAfter, because a slow proxy would cause a
// failover. Lower down-after-milliseconds with SENTINEL SET when one is wanted.
func StartSentinelVia(t testing.TB, via func(*Server) string, downAfter time.Duration, replicas int, args ...string) *Sentinel {
	t.Helper()
	return startSentinel(t, via, downAfter, replicas, args)
}

func startSentinel(t testing.TB, via func(*Server) string, downAfter time.Duration, replicas int, args []string) *Sentinel {
	t.Helper()
	NeedServer(t)
	s, err := launchSentinelVia(via, downAfter, replicas, args)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// LaunchSentinel is like [StartSentinel] for use outside a test. The caller must close
// the result.
func LaunchSentinel(replicas int, args ...string) (*Sentinel, error) {
	return launchSentinelVia((*Server).Addr, time.Second, replicas, args)
}

func launchSentinelVia(via func(*Server) string, downAfter time.Duration, replicas int, args []string) (*Sentinel, error) {
	s := &Sentinel{Name: "holdfast", Nodes: make([]*Server, 1+replicas), Sentinels: make([]*Server, 3), downAfter: downAfter}
	if err := s.launch(via, args); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Sentinel) launch(via func(*Server) string, args []string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	if s.Nodes[0], err = Launch(args...); err != nil {
		return err
	}
	s.firstAddr = via(s.Nodes[0])
	err = concurrently(len(s.Nodes)-1, func(i int) (err error) {
		s.Nodes[1+i], err = launchReplica(s.firstAddr, args)
		return err
	})
	if err != nil {
		return err
	}
	// Start the sentinels last, so that their first INFO poll discovers all replicas.
	if err := poll(ctx, s.checkReplicas); err != nil {
		return err
	}
	if err := concurrently(len(s.Sentinels), s.launchSentinel); err != nil {
		return err
	}
	return poll(ctx, s.Healthy)
}

// launchSentinel starts the i-th sentinel. It uses redis-server --sentinel, because
// redis-sentinel may not be installed. That mode needs a writable configuration file.
func (s *Sentinel) launchSentinel(i int) error {
	sentinel, err := prepare(loopback.Hold)
	if err != nil {
		return err
	}
	config := fmt.Sprintf(`port %d
bind 127.0.0.1
dir %s
sentinel monitor %s 127.0.0.1 %s 2
sentinel down-after-milliseconds %[3]s %[5]d
sentinel failover-timeout %[3]s 3000
`, sentinel.Port, sentinel.dir, s.Name, portOf(s.firstAddr), s.downAfter.Milliseconds())
	file := filepath.Join(sentinel.dir, "sentinel.conf")
	if err := sentinel.closeOnError(os.WriteFile(file, []byte(config), 0o600)); err != nil {
		return err
	}
	sentinel.args = []string{file, "--sentinel"}
	s.Sentinels[i] = sentinel
	if err := sentinel.Restart(); err != nil {
		return err
	}
	return sentinel.shortenSentinelPeriods()
}

// shortenSentinelPeriods makes a sentinel poll its servers and announce itself more often
// than every 10 s and 2 s, which speeds up demotions (see demotionTimeout). It also
// shortens TILT mode from 30 s to 2 s. On a busy machine a stall does not indicate a
// wrong clock, and after 30 s no replica of a dead master would be eligible. These
// periods are fixed before Redis 7.0.
func (s *Server) shortenSentinelPeriods() error {
	if major, _ := s.Version(); major < 7 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	return s.wrapError("shorten the periods of", s.Do(ctx, "SENTINEL", "DEBUG", "INFO-PERIOD", 500, "PUBLISH-PERIOD", 500, "TILT-PERIOD", 2000).Err())
}

// Close closes all servers. The sentinels go first, so that they start no failover.
func (s *Sentinel) Close() {
	closeAll(s.Sentinels)
	closeAll(s.Nodes)
}

func (s *Sentinel) checkReplicas() error {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	for _, node := range s.Nodes {
		if !node.Running() {
			continue
		}
		if err := node.checkReplicationLink(ctx); err != nil {
			return node.wrapError("check the health of", err)
		}
	}
	return nil
}

// Healthy returns nil if a failover is possible: every running replica is connected to
// its master, and every running sentinel knows a live master, all replicas and the other
// sentinels.
func (s *Sentinel) Healthy() error {
	if err := s.checkReplicas(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	for _, sentinel := range s.Sentinels {
		if !sentinel.Running() {
			continue
		}
		if err := s.checkSentinel(ctx, sentinel); err != nil {
			return sentinel.wrapError("check the health of", err)
		}
	}
	return nil
}

func (s *Sentinel) checkSentinel(ctx context.Context, sentinel *Server) error {
	fields, err := sentinel.Do(ctx, "SENTINEL", "MASTER", s.Name).StringSlice()
	if err != nil {
		return err
	}
	state := pairsToMap(fields)
	if state["flags"] != "master" || state["num-other-sentinels"] != strconv.Itoa(len(s.Sentinels)-1) {
		return fmt.Errorf("master %s, %s other sentinels", state["flags"], state["num-other-sentinels"])
	}
	replicas, err := sentinel.Do(ctx, "SENTINEL", "REPLICAS", s.Name).Slice()
	if err != nil {
		return err
	}
	up := 0
	for _, replica := range replicas {
		list, _ := replica.([]any)
		state := pairsToMap(list)
		if state["flags"] == "slave" && state["master-link-status"] == "ok" {
			up++
		}
	}
	if want := s.runningNodes() - 1; up != want {
		return fmt.Errorf("%d replicas up, want %d", up, want)
	}
	return nil
}

func (s *Sentinel) runningNodes() (n int) {
	for _, node := range s.Nodes {
		if node.Running() {
			n++
		}
	}
	return n
}

// pairsToMap converts a list of alternating names and values to a map.
func pairsToMap[T any](list []T) map[string]string {
	m := map[string]string{}
	for pair := range slices.Chunk(list, 2) {
		if len(pair) == 2 {
			m[fmt.Sprint(pair[0])] = fmt.Sprint(pair[1])
		}
	}
	return m
}

// Addrs returns the sentinels' addresses.
func (s *Sentinel) Addrs() []string {
	addrs := make([]string, len(s.Sentinels))
	for i, sentinel := range s.Sentinels {
		addrs[i] = sentinel.Addr()
	}
	return addrs
}

// Client returns a failover client, which is closed when the test ends. It has the
// default options of go-redis unless mutate changes them.
func (s *Sentinel) Client(t testing.TB, mutate ...func(*redis.FailoverOptions)) *redis.Client {
	t.Helper()
	options := &redis.FailoverOptions{MasterName: s.Name, SentinelAddrs: s.Addrs()}
	for _, change := range mutate {
		change(options)
	}
	client := redis.NewFailoverClient(options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// Master returns the server that all running sentinels name as the master, if it also has
// that role. Otherwise, as during a failover, it returns nil.
func (s *Sentinel) Master() *Server {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	named := ""
	for _, sentinel := range s.Sentinels {
		if !sentinel.Running() {
			continue
		}
		addr, err := sentinel.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", s.Name).StringSlice()
		if err != nil || len(addr) != 2 {
			return nil
		}
		if host := net.JoinHostPort(addr[0], addr[1]); named == "" || named == host {
			named = host
		} else {
			return nil
		}
	}
	if named == s.firstAddr {
		named = s.Nodes[0].Addr()
	}
	for _, node := range s.Nodes {
		if node.Addr() == named && node.isMaster(ctx) {
			return node
		}
	}
	return nil
}

func (s *Server) isMaster(ctx context.Context) bool {
	role, err := s.Do(ctx, "ROLE").Slice()
	return err == nil && len(role) > 0 && role[0] == "master"
}

// Failover forces a failover, and returns the new master once the sentinels agree on it.
// The old master stays up as a second master until the sentinels demote it (see
// demotionTimeout). To simulate a crash, use Kill and WaitNewMaster instead.
func (s *Sentinel) Failover(t testing.TB) *Server {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), failoverTimeout)
	defer cancel()
	old := s.Master()
	if old == nil {
		t.Fatal("redistest: failover: there is no master to replace")
	}
	if err := poll(ctx, func() error {
		err := s.Sentinels[0].Do(ctx, "SENTINEL", "FAILOVER", s.Name).Err()
		if err != nil && !strings.HasPrefix(err.Error(), "INPROG") && !strings.HasPrefix(err.Error(), "NOGOODSLAVE") {
			return permanentError{err}
		}
		return err
	}); err != nil {
		t.Fatalf("redistest: failover: %v", err)
	}
	return s.WaitNewMaster(t, old)
}

// WaitNewMaster waits up to a minute for the sentinels to agree on a master other than
// old, and returns it.
func (s *Sentinel) WaitNewMaster(t testing.TB, old *Server) *Server {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), failoverTimeout)
	defer cancel()
	var master *Server
	if err := poll(ctx, func() error {
		if master = s.Master(); master == nil || master == old {
			return errors.New("no new master yet")
		}
		return nil
	}); err != nil {
		t.Fatalf("redistest: %v", err)
	}
	return master
}
