package wire

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The key, owner field, hold count, TTL, channel and payload are exactly Redisson's, for
// names with and without a hash tag. The test follows an acquire, a re-entry with a
// longer lease and both releases, after which no key is left.
func TestAPlainLockUsesRedissonsKeyFieldsAndMessage(t *testing.T) {
	for name, channel := range map[string]string{
		"order:7":  "redisson_lock__channel:{order:7}",
		"{shop}:7": "redisson_lock__channel:{shop}:7",
		"naïve ☃":  "redisson_lock__channel:{naïve ☃}",
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			ctx := t.Context()
			server := redistest.Start(t)
			rdb := server.Client(t)
			lock := fixture.NewClient(t, rdb).RLock(name)
			messages := rdb.PSubscribe(ctx, "*")
			defer messages.Close()
			if _, err := messages.Receive(ctx); err != nil {
				t.Fatal(err)
			}

			outer, err := lock.Lock(ctx)
			if err != nil {
				t.Fatal(err)
			}
			uuid7 := `[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}`
			if !regexp.MustCompile("^" + uuid7 + ":[1-9][0-9]*$").MatchString(outer.Owner()) {
				t.Errorf("owner: got %q, want a version-7 UUID, a colon and a number", outer.Owner())
			}
			wantState(t, rdb, name, map[string]string{outer.Owner(): "1"}, 30*time.Second)
			inner, err := lock.Lock(outer.Context(ctx), holdfast.WithLease(50*time.Second))
			if err != nil {
				t.Fatal(err)
			}
			wantState(t, rdb, name, map[string]string{outer.Owner(): "2"}, 50*time.Second)
			if err := inner.Unlock(ctx); err != nil {
				t.Fatal(err)
			}
			wantState(t, rdb, name, map[string]string{outer.Owner(): "1"}, 50*time.Second)
			if err := outer.Unlock(ctx); err != nil {
				t.Fatal(err)
			}
			if keys, err := redistest.LockKeys(ctx, rdb, "*"); len(keys) != 0 || err != nil {
				t.Errorf("keys after the last Unlock: got %q (%v), want none", keys, err)
			}
			message, err := messages.ReceiveMessage(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if message.Channel != channel || message.Payload != "0" {
				t.Errorf("got message %q on %q, want %q on %q", message.Payload, message.Channel, "0", channel)
			}
		})
	}
}

// wantState checks the fields of the lock's hash, and that its TTL is at most a second
// below ttl.
func wantState(t *testing.T, rdb redis.UniversalClient, name string, fields map[string]string, ttl time.Duration) {
	t.Helper()
	got := rdb.HGetAll(t.Context(), name).Val()
	if !maps.Equal(got, fields) {
		t.Errorf("hash: got %v, want %v", got, fields)
	}
	if left := rdb.PTTL(t.Context(), name).Val(); left > ttl || left < ttl-time.Second {
		t.Errorf("TTL: got %v, want %v", left, ttl)
	}
}

// The test writes the hash and the message that Redisson's scripts would. The waiter
// acquires only after the release, and before its fallback poll is due.
func TestAWaiterIsBlockedByARedissonOwnerAndWokenByItsRelease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		ctx := t.Context()
		rdb := redistest.Start(t).Client(t)
		lock := fixture.NewClient(t, rdb).RLock("order:7")
		if err := rdb.HSet(ctx, "order:7", "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:42", "3").Err(); err != nil {
			t.Fatal(err)
		}
		rdb.PExpire(ctx, "order:7", 30*time.Second)
		got := make(chan error, 1)
		go func() {
			_, err := lock.Lock(context.Background())
			got <- err
		}()
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes", func() bool {
			return rdb.PubSubNumSub(ctx, "redisson_lock__channel:{order:7}").Val()["redisson_lock__channel:{order:7}"] == 1
		})
		time.Sleep(10 * redistest.RoundTrip) // for the attempt that follows the subscription
		if len(got) > 0 {
			t.Fatalf("Lock: got a result (error %v) while Redisson holds the lock, want none", <-got)
		}
		// Redisson's unlock: DEL, then PUBLISH "0".
		rdb.Del(ctx, "order:7")
		rdb.Publish(ctx, "redisson_lock__channel:{order:7}", "0")
		select {
		case err := <-got:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(3 * time.Second):
			t.Error("Lock: got no result 3s after Redisson's message, want the lock")
		}
	})
}

// Like Redisson, a release uses SPUBLISH on a cluster of Redis 7 or later. It uses PUBLISH
// everywhere else, even on a single server that supports SPUBLISH.
func TestAReleaseUsesSPUBLISHOnlyOnAClusterThatSupportsIt(t *testing.T) {
	redistest.RunVirtual(t, "a single server", func(t *testing.T) {
		server := redistest.Start(t)
		wantReleaseCommand(t, server, server.Client(t), "PUBLISH")
	})
	t.Run("a cluster", func(t *testing.T) {
		cluster := redistest.StartCluster(t, 3, 0)
		server, command := cluster.MasterOf("order:7"), "PUBLISH"
		if major, _ := server.Version(); major >= 7 {
			command = "SPUBLISH"
		}
		wantReleaseCommand(t, server, cluster.Client(t), command)
	})
}

// wantReleaseCommand locks and unlocks "order:7" through rdb, and checks that server
// publishes the release with the given command.
func wantReleaseCommand(t *testing.T, server *redistest.Server, rdb redis.UniversalClient, command string) {
	t.Helper()
	lines := server.Monitor(t)
	lock := fixture.NewClient(t, rdb).RLock("order:7")
	if err := lock.Do(t.Context(), func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	want := `lua "` + command + `" "redisson_lock__channel:{order:7}" "0"`
	if got := lines(); !slices.Contains(got, want) {
		t.Errorf("got %q, want a line %s", got, want)
	}
}
