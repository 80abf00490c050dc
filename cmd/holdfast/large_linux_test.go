package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

var large = flag.Bool("large", false, "run TestLargeServer, which takes minutes and 2 GB")

// fillScript writes application keys numbered from ARGV[1] to ARGV[2].
const fillScript = `for i = ARGV[1], ARGV[2] do
  local kind = i % 10
  if kind < 5 then redis.call('SET', 'session:' .. i, i)
  elseif i % 100 == 98 then redis.call('ZADD', 'scores:{' .. i .. '}:timeout', i, 'a', i + 1, 'b') -- named like a semaphore's key
  elseif i % 100 == 99 then redis.call('HSET', 'views:' .. i, 'page:1', i) -- looks like a lock
  elseif kind == 8 then redis.call('ZADD', 'scores:' .. i, i, 'a', i + 1, 'b')
  else redis.call('HSET', 'user:' .. i, 'id', i, 'name', 'customer', 'basket', string.rep('x', 300)) end
end`

// hugeKeysScript adds members to a huge hash and a huge sorted set.
const hugeKeysScript = `for i = ARGV[1], ARGV[2] do
  redis.call('HSET', 'huge:hash:' .. ARGV[3], 'client:' .. i, 1)
  redis.call('ZADD', 'huge:{' .. ARGV[3] .. '}:timeout', i, 'member ' .. i)
end`

// heldLocksScript writes held locks, 250 per client, and the info of those clients.
const heldLocksScript = `for c = ARGV[1] / 250, (ARGV[2] + 1) / 250 - 1 do
  local holds = {}
  for i = c * 250, c * 250 + 249 do
    redis.call('HSET', 'orders:' .. i, 'client-' .. c .. ':' .. i, 1)
    redis.call('PEXPIRE', 'orders:' .. i, 3600000)
    holds[#holds + 1] = '{"lock":"orders:' .. i .. '","owner":"client-' .. c .. ':' .. i .. '","since":"2026-01-01T00:00:00Z","lease":30000}'
  end
  redis.call('HSET', 'holdfast_client:client-' .. c, 'host', 'host-' .. c, 'pid', 17, 'program', 'shop', 'at', '2026-01-01T01:00:00.000Z',
    'ttl', 3600000, 'holds', '[' .. table.concat(holds, ',') .. ']', 'waits', '[]')
  redis.call('PEXPIRE', 'holdfast_client:client-' .. c, 3600000)
end`

// On a server with a million keys, the commands find all locks. The test prints their
// cost and their effect on other clients, which docs/internals/verification.md reports.
func TestLargeServer(t *testing.T) {
	if !*large {
		t.Skip("only with -large")
	}
	s := redistest.Start(t, "--slowlog-log-slower-than", "2000", "--slowlog-max-len", "10000")
	rdb := s.Client(t, func(o *redis.Options) { o.ReadTimeout = time.Minute })
	write := func(script string, from, to int, args ...any) {
		const step = 5000
		for ; from < to; from += step {
			if err := rdb.Eval(t.Context(), script, nil, append([]any{from, min(to, from+step) - 1}, args...)...).Err(); err != nil && err != redis.Nil {
				t.Fatal(err)
			}
		}
	}
	write(fillScript, 0, 1_000_000)
	for i := range 3 {
		write(hugeKeysScript, 0, 1_000_000, i)
	}
	url, held := "redis://"+s.Addr(), 0
	for _, locks := range []int{1_000, 100_000} {
		write(heldLocksScript, held, locks)
		held = locks
		t.Logf("%d keys, %d locks", rdb.DBSize(t.Context()).Val(), locks)
		t.Logf("%-16s %8s %10s %10s %10s %10s  %s", "command", "took", "of Redis", "memory", "PING p99", "PING max", "slowest command on average, at worst")
		measure(t, s, "(nothing)", func() int64 { time.Sleep(5 * time.Second); return 0 }) // the baseline latency of PING
		for _, args := range [][]string{{"ls"}, {"ls", "orders:99*"}, {"show", "orders:42"}} {
			measure(t, s, strings.Join(args, " "), func() (memory int64) {
				cmd := exec.Command(os.Args[0], append(args[:1:1], append([]string{"--redis", url}, args[1:]...)...)...)
				cmd.Env = append(os.Environ(), clitest.AsCommand+"=large")
				out, err := cmd.Output()
				if err != nil {
					t.Errorf("%q: %v", args, err)
				}
				if n := strings.Count(string(out), "\n") - 1; len(args) == 1 && n < locks {
					t.Errorf("%q: got %d locks, want %d", args, n, locks)
				}
				return cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss * 1024
			})
		}
		d := &redisConn{options: &options{stderr: io.Discard}, rdb: rdb, reader: inspect.New(rdb, "")}
		measure(t, s, "top snapshot", func() int64 {
			if g := newTop(d, "*").readSnapshot(t.Context()); g.err != nil || len(g.statuses) < locks {
				t.Errorf("top: got %d locks, %v", len(g.statuses), g.err)
			}
			return 0
		})
	}
}

// measure prints what an action costs the server and its other clients.
func measure(t *testing.T, s *redistest.Server, name string, action func() (memory int64)) {
	rdb := s.Client(t)
	rdb.Do(t.Context(), "SLOWLOG", "RESET")
	rdb.Do(t.Context(), "CONFIG", "RESETSTAT")
	ctx, cancel := context.WithCancel(t.Context())
	var pings []time.Duration
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		for ctx.Err() == nil {
			start := time.Now()
			if rdb.Ping(ctx).Err() == nil {
				pings = append(pings, time.Since(start))
			}
			time.Sleep(time.Millisecond) // keeps the load of the PINGs negligible
		}
	}()
	before, start := cpuTime(t, s), time.Now()
	memory := action()
	took, used := time.Since(start), cpuTime(t, s)-before
	cancel()
	<-done
	slices.Sort(pings)
	var slowest string
	var mean float64 // µs
	for _, found := range meanTime.FindAllStringSubmatch(rdb.Info(t.Context(), "commandstats").Val(), -1) {
		if used, _ := strconv.ParseFloat(found[2], 64); used > mean && found[1] != "info" {
			slowest, mean = found[1], used
		}
	}
	var worst time.Duration // on a busy machine, this includes scheduling delays
	for _, entry := range rdb.SlowLogGet(t.Context(), -1).Val() {
		if !strings.EqualFold(entry.Args[0], "slowlog") {
			worst = max(worst, entry.Duration)
		}
	}
	t.Logf("%-16s %8v %10v %7d MB %10v %10v  %s %.2f ms, %v", name, took.Round(time.Millisecond), used.Round(time.Millisecond), memory>>20,
		pings[len(pings)*99/100].Round(10*time.Microsecond), pings[len(pings)-1].Round(10*time.Microsecond), slowest, mean/1000, worst)
}

var meanTime = regexp.MustCompile(`cmdstat_([^:]+):.*usec_per_call=([\d.]+)`)

// cpuTime returns the CPU time that the server has used so far.
func cpuTime(t *testing.T, s *redistest.Server) time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.PID()))
	if err != nil {
		t.Fatal(err)
	}
	var user, system int64
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')'):]))
	if _, err := fmt.Sscan(fields[12]+" "+fields[13], &user, &system); err != nil {
		t.Fatal(err)
	}
	return time.Duration(user+system) * 10 * time.Millisecond // clock ticks, 100 a second
}
