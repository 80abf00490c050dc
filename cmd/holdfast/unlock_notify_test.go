package main

import (
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Each lock type has its own channel for waiters. The test checks the messages, because
// without them a waiter's poll and the holder's renewal would still notice the release.
func TestUnlockNotifiesTheWaitersAndTheHolder(t *testing.T) {
	t.Parallel()
	const holdersChannel, queued = "redisson_lock__channel:{holdfast_freed}", "shop-1:1"
	s := redistest.Start(t)
	rdb, ctx := s.Client(t), t.Context()
	client := newClient(t, rdb, "billing-7")
	for _, c := range []struct {
		name           string
		lock           holdfast.Lock
		waitersChannel string
	}{
		{"plain", client.RLock("plain"), keys.Channel("plain")},
		{"fair", client.FairLock("fair"), keys.Channel("fair") + ":" + queued},
		{"read", client.ReadWriteLock("read").ReadLock(), keys.ReadWriteChannel("read")},
		{"write", client.ReadWriteLock("write").WriteLock(), keys.ReadWriteChannel("write")},
	} {
		t.Run(c.name, func(t *testing.T) {
			hold := lock(t, c.lock)
			if c.name == "fair" {
				deadline := float64(time.Now().Add(time.Hour).UnixMilli())
				rdb.ZAdd(ctx, keys.Timeout(c.name), redis.Z{Score: deadline, Member: queued})
				rdb.RPush(ctx, keys.Queue(c.name), queued)
			}
			channels := publishedDuring(t, rdb, func() {
				status, _, stderr := runCLI(t, s.Addr(), "unlock", c.name, "--owner", hold.Owner())
				want(t, "unlock", status, cli.ExitOK, stderr)
			})
			for _, channel := range []string{c.waitersChannel, holdersChannel} {
				if !slices.Contains(channels, channel) {
					t.Errorf("got messages on %q, want one on %s", channels, channel)
				}
			}
		})
	}
}

// publishedDuring returns the channel of each message that is published during action.
func publishedDuring(t *testing.T, rdb *redis.Client, action func()) (channels []string) {
	t.Helper()
	const marker = "end-of-action"
	sub := rdb.PSubscribe(t.Context(), "*")
	defer sub.Close()
	if _, err := sub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	action()
	if err := rdb.Publish(t.Context(), marker, "").Err(); err != nil {
		t.Fatal(err)
	}
	for {
		message, err := sub.ReceiveMessage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if message.Channel == marker {
			return channels
		}
		channels = append(channels, message.Channel)
	}
}
