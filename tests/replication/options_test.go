package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// New rejects a negative or unsafe value of WithRecoveryDelay or WithReplicaAcks, and
// either option with a wrapped cluster client. Zero is valid, and only the errors about
// the length of the delay match ErrInvalidDuration.
func TestConfirmationOptionsAreValidated(t *testing.T) {
	t.Parallel()
	noDial := func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	plain, cluster := redis.NewClient(&redis.Options{Dialer: noDial}), redis.NewClusterClient(&redis.ClusterOptions{Dialer: noDial})
	defer plain.Close()
	defer cluster.Close()
	type wrapper struct{ redis.UniversalClient }
	for _, c := range []struct {
		rdb    redis.UniversalClient
		option holdfast.Option
		want   string // in the error; empty if valid
	}{
		{plain, holdfast.WithRecoveryDelay(0), ""},
		{plain, holdfast.WithReplicaAcks(0), ""},
		{wrapper{plain}, fixture.WithDelay, ""},
		{cluster, fixture.WithAck, ""},
		{wrapper{cluster}, holdfast.WithReplicaAcks(0), ""},
		{plain, holdfast.WithRecoveryDelay(-time.Second), "RecoveryDelay must not be negative"},
		{plain, holdfast.WithRecoveryDelay(29 * time.Second), "at least the WatchdogTimeout of 30s"},
		{plain, holdfast.WithRecoveryDelay(1<<63 - 1), "ten years"},
		{plain, holdfast.WithReplicaAcks(-1), "WithReplicaAcks"},
		{wrapper{cluster}, fixture.WithDelay, "unwrapped *redis.ClusterClient"},
		{wrapper{cluster}, fixture.WithAck, "unwrapped *redis.ClusterClient"},
	} {
		client, err := holdfast.New(c.rdb, c.option)
		if err == nil {
			_ = client.Close()
		}
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%T: got %v, want %q", c.rdb, err, c.want)
		}
		if got, want := errors.Is(err, holdfast.ErrInvalidDuration), strings.Contains(fmt.Sprint(err), "RecoveryDelay must"); got != want {
			t.Errorf("%v: matches ErrInvalidDuration: got %v, want %v", err, got, want)
		}
	}
}

// With all three options set to zero, Lock, Extend and Unlock send one script each and no
// WAIT, and Check creates no recovery marker.
func TestDisabledConfirmationOptionsSendNoExtraCommands(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithRecoveryDelay(0), holdfast.WithReplicaAcks(0), fixture.WithoutGrace)
		before := z.Proxy.Seen()
		h := z.MustLock(z.Lock)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), nil)
		z.MustUnlock(h)
		before["EVALSHA"] += 3
		if got := z.Proxy.Seen(); got["EVALSHA"] != before["EVALSHA"] || got["EVAL"] != before["EVAL"] || got["WAIT"] > 0 {
			t.Errorf("got %v, want %v", got, before)
		}
		z.WantError("Check", z.Client.Check(z.Ctx()), nil)
		if z.Exists(fixture.MarkerKey) || z.Exists(fixture.EpochKey) {
			t.Error("got a marker, want none")
		}
	})
}
