package examples_test

import (
	"bytes"
	"context"
	"errors"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const reportLock = "lock:report"

// newClient returns a client that is closed with rdb when the test ends.
func newClient(t *testing.T, rdb redis.UniversalClient) *holdfast.Client {
	t.Helper()
	client, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), rdb.Close() })
	return client
}

// holdThroughFailover kills master under a hold. The hold must then be confirmed by the
// replica, exclude a new client, and be released.
func holdThroughFailover(t *testing.T, dial func() redis.UniversalClient, master, replica *redistest.Server) {
	// The lease is long, so that the test does not depend on the speed of the election.
	lock := newClient(t, dial()).RLock(reportLock, holdfast.WithRenewedLease(10*time.Minute))
	err := lock.Do(t.Context(), func(held context.Context) error {
		redistest.Eventually(t, time.Minute, "the replica has the lock", func() bool {
			keys, _ := replica.Do(held, "KEYS", reportLock).Slice()
			return len(keys) == 1
		})
		master.Kill()
		redistest.Eventually(t, time.Minute, "the new master confirms the hold", func() bool {
			isHeld, _ := lock.IsHeld(held)
			return isHeld
		})
		other := newClient(t, dial()).RLock(reportLock)
		redistest.Eventually(t, time.Minute, "another client finds the lock busy", func() bool {
			_, err := other.TryLock(t.Context(), 0, 0)
			if err == nil {
				t.Fatal("another client: got the lock, want a refusal")
			}
			return errors.Is(err, holdfast.ErrNotAcquired) // otherwise it has not found the new master
		})
		return held.Err()
	})
	if err != nil {
		t.Errorf("got %v, want the hold to survive", err)
	}
}

func TestTheClusterSampleKeepsAHoldThroughAFailover(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, 1)
	master := cluster.MasterOf(reportLock)
	holdThroughFailover(t, func() redis.UniversalClient { return dialCluster(cluster.Addrs()) }, master, cluster.ReplicasOf(master)[0])
}

// The test also confirms the page's warning about ReadOnly.
func TestTheSentinelSampleKeepsAHoldThroughAFailover(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t, 1)
	readOnly := redis.NewUniversalClient(&redis.UniversalOptions{MasterName: sentinel.Name, Addrs: sentinel.Addrs(), ReadOnly: true})
	if _, err := newClient(t, readOnly).RLock(reportLock).TryLock(t.Context(), 0, 0); err == nil || !strings.Contains(err.Error(), "READONLY") {
		t.Errorf("with ReadOnly: got %v, want READONLY", err)
	}
	holdThroughFailover(t, func() redis.UniversalClient { return dialSentinel(sentinel.Name, sentinel.Addrs()) }, sentinel.Nodes[0], sentinel.Nodes[1])
}

// A user that may access only the prefix gets no warning from Check, and holds a lock there.
func TestTheClientSampleStaysWithinItsPrefix(t *testing.T) {
	var logged bytes.Buffer
	discardLog(t)
	log.SetOutput(&logged)
	server := redistest.Start(t)
	if err := server.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">secret", "~shop:*", "allchannels", "+@all").Err(); err != nil {
		t.Fatal(err)
	}
	client, err := newProductionClient(server.Client(t, func(o *redis.Options) { o.Username, o.Password = "locker", "secret" }))
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, "Check", client.Check(t.Context()), nil)
	wantError(t, "Do", client.RLock(reportLock).Do(t.Context(), func(ctx context.Context) error {
		if n, err := server.Do(ctx, "EXISTS", "shop:"+reportLock).Int(); n != 1 {
			t.Errorf("keys of the lock under the prefix: got %d, %v, want 1", n, err)
		}
		return nil
	}), nil)
	wantError(t, "Close", client.Close(), nil)
	if strings.Contains(logged.String(), "Check found") {
		t.Errorf("got the log %q, want no warning from Check", &logged)
	}
}

// The request has ended when the shutdown begins, but the goroutine that it started still
// has to acquire the lock twice.
func TestShutDownWaitsForAsynchronousWork(t *testing.T) {
	t.Parallel()
	redisServer := redistest.Start(t)
	rdb := redis.NewClient(&redis.Options{Addr: redisServer.Addr()})
	client := newClient(t, rdb)
	lock := client.RLock(reportLock)
	var background sync.WaitGroup
	shuttingDown, audited := make(chan struct{}), make(chan error, 1)
	audit := func(ctx context.Context) error {
		<-shuttingDown
		return lock.Do(ctx, func(ctx context.Context) error { return ctx.Err() })
	}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_ = lock.Do(r.Context(), func(held context.Context) error {
			background.Go(func() { audited <- lock.Do(holdfast.WithoutHolds(held), audit) })
			return nil
		})
	}))
	defer server.Close()
	server.Config.RegisterOnShutdown(func() { close(shuttingDown) })
	response, err := server.Client().Post(server.URL, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()

	if err := shutDown(server.Config, &background, client, rdb); err != nil {
		t.Errorf("shutDown: got %v, want nil", err)
	}
	select {
	case err := <-audited:
		if err != nil {
			t.Errorf("the audit: got %v, want nil", err)
		}
	default:
		t.Error("got an unfinished audit after the shutdown, want a finished one")
	}
}
