package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// settle starts the markers on servers, and backdates them so that the delay has passed.
// newClient must return a client with the options in question.
func settle(z *fixture.Env, newClient func() *holdfast.Client, servers ...*redistest.Server) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "Check succeeds", func() bool { return newClient().Check(z.Ctx()) == nil })
	backdateMarkers(z, servers...)
}

func backdateMarkers(z *fixture.Env, servers ...*redistest.Server) {
	z.Helper()
	for _, server := range servers {
		markers, _ := server.Do(z.Ctx(), "KEYS", "*"+fixture.MarkerKey+"*").StringSlice()
		for _, marker := range markers {
			fields, _ := server.Do(z.Ctx(), "HGETALL", marker).StringSlice()
			for i := 0; i+1 < len(fields); i += 2 {
				if id, _, ok := strings.Cut(fields[i+1], ":"); ok {
					z.ExecOn(server, "HSET", marker, fields[i], id+":1")
				}
			}
		}
	}
}

// wantUnavailable fails the test unless err matches ErrUnavailable and contains words.
func wantUnavailable(z *fixture.Env, action string, err error, words ...string) {
	z.Helper()
	z.WantError(action, err, holdfast.ErrUnavailable)
	z.WantRefusal(action, err, words...)
}

// wantRefused fails the test unless a call that may wait forever fails for a reason that
// contains words.
func wantRefused(z *fixture.Env, acquire fixture.AcquireFunc, words ...string) {
	z.Helper()
	_, err := acquire(z.Ctx())
	if z.WantRefusal("Lock", err, words...); errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		z.Errorf("Lock: got %v, want a permanent refusal", err)
	}
}

func TestConfirmationOptionsAreValidated(t *testing.T) {
	t.Parallel()
	plain, cluster := redis.NewClient(&redis.Options{}), redis.NewClusterClient(&redis.ClusterOptions{})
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

func TestWithoutConfirmationNothingMoreIsSent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithRecoveryDelay(0), holdfast.WithReplicaAcks(0))
		before := z.Proxy.Seen()
		h := z.MustLock(z.Lock)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), nil)
		z.MustUnlock(h)
		before["EVALSHA"] += 3
		if got := z.Proxy.Seen(); got["EVALSHA"] != before["EVALSHA"] || got["EVAL"] != before["EVAL"] || got["WAIT"] > 0 {
			t.Errorf("got %v, want %v", got, before)
		}
		z.WantError("Check", z.Client.Check(z.Ctx()), nil)
		if z.Exists(fixture.MarkerKey) {
			t.Error("got a marker, want none")
		}
	})
}
