package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A service may start together with its cluster. go-redis then caches a slot map without
// any nodes, by default for a minute, so the client must make it reload the map. TryLock
// returns ErrUnavailable while the cluster has no slots, and Lock succeeds once it has
// them.
func TestALockIsGrantedOnceANewClusterHasItsSlots(t *testing.T) {
	t.Parallel()
	z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
	if err := z.Server.Do(z.Ctx(), "CLUSTER", "FLUSHSLOTS").Err(); err != nil {
		t.Fatal(err)
	}
	rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.Server.Addr()}, ClusterStateReloadInterval: time.Hour})
	defer rdb.Close()
	lock := z.NewClient(rdb).RLock("orders")
	if _, err := lock.TryLock(context.Background(), 0, 0); !errors.Is(err, holdfast.ErrUnavailable) {
		t.Fatalf("TryLock without slots: got %v, want ErrUnavailable", err)
	}
	addSlots := []any{"CLUSTER", "ADDSLOTS"}
	for slot := range 16384 {
		addSlots = append(addSlots, slot)
	}
	if err := z.Server.Do(z.Ctx(), addSlots...).Err(); err != nil {
		t.Fatal(err)
	}
	z.MustUnlock(z.MustLock(lock))
}
