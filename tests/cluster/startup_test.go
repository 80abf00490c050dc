package cluster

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

// A service starts while the master of its first lock is frozen, which also has the lowest slots.
// Its Redis client has no read timeout, so a command that went there would block the call for good.
func TestAFirstLockNeedsOnlyItsOwnMaster(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 3, 0, "--cluster-require-full-coverage", "no")
	z, frozen, healthy := &fixture.Env{T: t}, nodes.MasterOf("{b}"), nodes.MasterOf("{a}")
	z.WantError("freezing", frozen.Pause(), nil)
	defer frozen.Resume()
	for _, wrapped := range []bool{false, true} {
		var rdb redis.UniversalClient = nodes.Client(t, func(o *redis.ClusterOptions) {
			o.Addrs, o.ReadTimeout = []string{healthy.Addr()}, -1
		})
		if wrapped {
			rdb = fixture.WrappedClient{UniversalClient: rdb}
		}
		client := z.NewClient(rdb)
		client.RLock("{b}")
		z.MustUnlock(z.MustLock(client.RLock(fmt.Sprint("{a}", wrapped)), holdfast.WithWait(30*time.Second)))
	}
}

// go-redis 9.22 would send COMMAND to a random node, and make the lock wait for that.
func TestAFirstLockSendsNoCOMMAND(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 1, 0)
	z := &fixture.Env{T: t, Server: nodes.Nodes[0]}
	rdb := nodes.Client(t)
	z.Exec("CONFIG", "RESETSTAT")
	z.MustUnlock(z.MustLock(z.NewClient(rdb).RLock("orders")))
	stats, err := z.Server.Do(z.Ctx(), "INFO", "commandstats").Text()
	if err != nil || strings.Contains(stats, "cmdstat_command:") {
		t.Errorf("got %v and the statistics %q, want no COMMAND", err, stats)
	}
}
