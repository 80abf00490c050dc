package redistest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// A key with a TTL of 10ms survives 50ms of real time. It and a key with a TTL of an hour
// each expire once the virtual clock has passed their TTL.
func TestKeysExpireInVirtualTime(t *testing.T) {
	OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		rdb.Set(t.Context(), "short", "", 10*time.Millisecond)
		rdb.Set(t.Context(), "long", "", time.Hour)
		inRealTime(func() { time.Sleep(50 * time.Millisecond) }) // a slow machine
		for _, step := range []struct {
			sleep time.Duration
			want  int64
		}{{0, 2}, {time.Hour - 10*time.Millisecond, 1}, {20 * time.Millisecond, 0}} {
			time.Sleep(step.sleep)
			if got, err := rdb.Exists(t.Context(), "short", "long").Result(); got != step.want || err != nil {
				t.Errorf("after another %v: got %d keys, %v, want %d", step.sleep, got, err, step.want)
			}
		}
	})
}

// Real time must not leak into the server's clock. The clock could otherwise move backward
// when it is next set, and a TTL would grow.
func TestTheServersClockAdvancesOnlyWithVirtualTime(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		rdb := Start(t).Client(t)
		if extrapolatesClock() {
			t.Skip("this server adds real time to its clock")
		}
		previous := rdb.Time(t.Context()).Val()
		for range 100 {
			now, err := rdb.Time(t.Context()).Result()
			if got := now.Sub(previous); got != RoundTrip || err != nil {
				t.Fatalf("got %v between two commands and the error %v, want %v", got, err, RoundTrip)
			}
			previous = now
		}
	})
}

func TestAMessageTakesOneVirtualRoundTrip(t *testing.T) {
	OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		sub := rdb.Subscribe(t.Context(), "channel")
		defer sub.Close()
		if _, err := sub.Receive(t.Context()); err != nil {
			t.Fatal(err)
		}
		rdb.Ping(t.Context()) // opens the connection for PUBLISH
		start := time.Now()
		rdb.Publish(t.Context(), "channel", "")
		if _, err := sub.ReceiveMessage(t.Context()); err != nil || time.Since(start) != RoundTrip {
			t.Errorf("got %v after %v, want a message after %v", err, time.Since(start), RoundTrip)
		}
	})
}

// A PUBLISH right after a subscriber has closed its connection finds no receiver. This
// holds while child processes are being started, which briefly inherit the socket.
func TestTheServerNoticesADisconnectBeforeVirtualTimeAdvances(t *testing.T) {
	var children sync.WaitGroup
	t.Cleanup(children.Wait)
	for range 4 {
		children.Go(func() { // as when parallel tests start their servers
			for t.Context().Err() == nil {
				_ = exec.Command("true").Run()
			}
		})
	}
	Virtual(t, func(t *testing.T) {
		rdb := NewClient(&redis.Options{Addr: Start(t).Addr()})
		defer rdb.Close()
		for range 50 {
			sub := rdb.Subscribe(t.Context(), "channel")
			if _, err := sub.Receive(t.Context()); err != nil {
				t.Fatal(err)
			}
			_ = sub.Close()
			if got, err := rdb.Publish(t.Context(), "channel", "").Result(); got != 0 || err != nil {
				t.Fatalf("got %d receivers and the error %v, want neither", got, err)
			}
		}
	})
}

// Eight connections open a quarter of a round trip apart, and each gets the reply to its
// PING. See withoutMaintNotifications for how their handshakes could stop the clock.
func TestOverlappingHandshakesDoNotStopVirtualTime(t *testing.T) {
	OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				if err := rdb.Ping(t.Context()).Err(); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(RoundTrip / 4)
		}
		callers.Wait()
	})
}

// In one pipeline, the PING before AUTH gets NOAUTH, and the PING after it succeeds.
func TestAVirtualServerRepliesInOrderAroundAuthentication(t *testing.T) {
	t.Parallel()
	Virtual(t, func(t *testing.T) {
		s := Start(t, "--requirepass", "secret")
		replies, _ := s.Client(t).Pipelined(t.Context(), func(p redis.Pipeliner) error {
			p.Ping(t.Context())
			p.Do(t.Context(), "AUTH", "secret")
			p.Ping(t.Context())
			return nil
		})
		if !redis.HasErrorPrefix(replies[0].Err(), "NOAUTH") || replies[2].Err() != nil {
			t.Errorf("got %v, want NOAUTH before AUTH and PONG after it", replies)
		}
	})
}

// A thread that waits for a deadline on the server's clock would spin, and slow down every
// other test.
func TestAServerWithItsOwnClockHasNoAllocatorThread(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", Start(t).PID()))
		if len(threads) == 0 {
			t.Fatal("got no threads, want at least one")
		}
		for _, thread := range threads {
			if name, _ := os.ReadFile(thread); strings.HasPrefix(string(name), "jemalloc") {
				t.Errorf("got the thread %q, want none of jemalloc", name)
			}
		}
	})
}
