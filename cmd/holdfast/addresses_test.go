//go:build unix

package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// hungAddress accepts connections and never replies.
func hungAddress(t *testing.T) string {
	proxy := faultproxy.New(t, redistest.Start(t).Addr(), 1)
	proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.DropRequest })
	return proxy.Addr()
}

// wantCommandsToWork runs the commands against a URL without a read timeout, so that one
// that waits for a hung address fails the test.
func wantCommandsToWork(t *testing.T, url string) {
	t.Helper()
	for _, c := range []struct {
		args   string
		status int
	}{
		{"run a --no-wait -- true", cli.ExitOK}, {"run a --wait 1m -- true", cli.ExitOK},
		{"ls", cli.ExitOK}, {"show a", cli.ExitFree}, {"check", cli.ExitOK},
	} {
		status, out, stderr := runCLI(t, url+"read_timeout=1h", strings.Fields(c.args)...)
		want(t, c.args, status, c.status, out+stderr)
	}
}

func TestCommandsIgnoreAHungSeed(t *testing.T) {
	t.Parallel()
	node, hung := redistest.StartClusterNode(t).Addr(), hungAddress(t)
	wantCommandsToWork(t, hung+","+node+"?")
	wantCommandsToWork(t, node+"?addr="+hung+"&")
}

func TestCommandsIgnoreAFrozenMasterThatWasReplaced(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := redistest.StartCluster(t, 3, 1)
	if err := c.Nodes[0].Pause(); err != nil {
		t.Fatal(err)
	}
	redistest.Eventually(t, redistest.HangTimeout, "the other nodes have replaced it", func() bool {
		for _, node := range c.Nodes[1:] {
			slots, err := node.Do(t.Context(), "CLUSTER", "SLOTS").Result()
			if err != nil || strings.Contains(fmt.Sprint(slots), fmt.Sprint("127.0.0.1 ", c.Nodes[0].Port, " ")) ||
				!strings.Contains(node.Do(t.Context(), "CLUSTER", "INFO").String(), "cluster_state:ok") {
				return false
			}
		}
		return true
	})
	wantCommandsToWork(t, c.Nodes[0].Addr()+","+c.Nodes[1].Addr()+"?")
}

func TestSentinelAddresses(t *testing.T) {
	t.Parallel()
	s, hung := redistest.StartSentinel(t, 0), hungAddress(t)
	first, master := s.Addrs()[0], "?master_name="+s.Name
	t.Run("one hangs", func(t *testing.T) {
		wantCommandsToWork(t, hung+","+first+master+"&")
	})
	t.Run("the master name is unknown", func(t *testing.T) {
		const message = `no reachable sentinel knows the master "typo"`
		_, err := connection.Probe(t.Context(), first+"?master_name=typo", false)
		if err == nil || !strings.Contains(err.Error(), message) || !connection.IsTemporary(err) {
			t.Errorf("got %v, want a temporary error with %q", err, message)
		}
		status, _, stderr := runCLI(t, hung+","+first+"?master_name=typo", "ls")
		want(t, "ls with a hung sentinel", status, cli.ExitUnavailable, stderr, message)
	})
	t.Run("only a distant one knows the master", func(t *testing.T) {
		if err := s.Sentinels[1].Do(t.Context(), "SENTINEL", "REMOVE", s.Name).Err(); err != nil {
			t.Fatal(err)
		}
		url := s.Addrs()[1] + "," + distant(t, s.Sentinels[0], 100*time.Millisecond) + master
		status, _, stderr := runCLI(t, url, "ls")
		want(t, "ls", status, cli.ExitOK, stderr)
	})
}

func TestAllAddressesHang(t *testing.T) {
	t.Parallel()
	hosts := hungAddress(t) + "," + hungAddress(t)
	down := redistest.Start(t)
	down.Kill()
	for _, url := range []string{hosts, hosts + "?master_name=a", hosts + "," + down.Addr()} {
		status, _, stderr := runCLI(t, url, "ls", "--timeout", "300ms")
		want(t, url, status, cli.ExitUnavailable, stderr, "cannot use Redis at "+hosts, ": no reply within")
	}
}

// go-redis fails a dial like this if the sentinels have forgotten the master since the probe.
func TestAFailedDialIsNotAMissingKey(t *testing.T) {
	t.Parallel()
	rdb := redis.NewClient(&redis.Options{DialerRetries: 1, Dialer: func(context.Context, string, string) (net.Conn, error) {
		return nil, fmt.Errorf("sentinel: %w", redis.Nil)
	}})
	defer rdb.Close()
	r := &runner{options: &options{}, kind: semaphoreKind, server: &redisConn{rdb: rdb}, clients: []*holdfast.Client{newClient(t, rdb, "a")}}
	if _, err := r.semaphore(t.Context(), "a", 0); err != nil {
		t.Errorf("looking for the semaphore: got %v, want the error left to the acquisition", err)
	}
	if _, err := r.holdAll(t.Context(), r.server, nil, "a", []string{"a:1"}); err == nil {
		t.Error("looking for enclosing runs: got nil, want an error")
	}
}
