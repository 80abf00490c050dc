package redistest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
)

// StartTwemproxy runs twemproxy in front of the servers until the test ends, and
// returns its address. hashTag is its hash_tag setting, or empty for none. It works
// only in real time.
func StartTwemproxy(t testing.TB, hashTag string, servers ...*Server) string {
	t.Helper()
	path, err := exec.LookPath("nutcracker")
	if err != nil {
		if path, err = exec.LookPath("/usr/sbin/nutcracker"); err != nil {
			SkipMissing(t, "nutcracker")
		}
	}
	var ports [2]*loopback.Port // for clients and for statistics
	for i := range ports {
		if ports[i], err = loopback.Hold(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(ports[i].Close)
	}
	addr, dir := ports[0].Addr(), t.TempDir()
	config := "locks:\n  listen: " + addr + "\n  redis: true\n  hash: murmur\n  distribution: modula\n"
	if hashTag != "" {
		config += fmt.Sprintf("  hash_tag: %q\n", hashTag)
	}
	config += "  servers:\n"
	for _, s := range servers {
		config += "    - " + s.Addr() + ":1\n"
	}
	if err := os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	run, err := startProcess(path, dir, nil, []string{
		"--conf-file=config.yml", "--output=redis.log", "--pid-file=pid",
		"--stats-addr=127.0.0.1", "--stats-port=" + strconv.Itoa(ports[1].Number),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(run.kill)
	Eventually(t, HangTimeout, "twemproxy listens", func() bool {
		if !run.running() {
			log, _ := os.ReadFile(filepath.Join(dir, "redis.log"))
			t.Fatalf("twemproxy exited: %s", log)
		}
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	return addr
}

// NewTwemproxyClient returns a client that avoids the handshake commands on which
// twemproxy closes the connection.
func NewTwemproxyClient(addr string) *redis.Client {
	rdb := redis.NewClient(&redis.Options{Addr: addr, Protocol: 2, DisableIdentity: true})
	rdb.AddHook(rejectHello)
	return rdb
}

// rejectHello rejects HELLO like a server that does not support it.
var rejectHello = Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
	if cmd.Name() == "hello" {
		return unknownCommand{}
	}
	return next(ctx, cmd)
}}

type unknownCommand struct{}

func (unknownCommand) Error() string { return "ERR unknown command 'HELLO'" }
func (unknownCommand) RedisError()   {}
