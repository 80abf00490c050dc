package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// After a master crashes, a hold is either renewed on the new master or reported lost,
// and a waiter gets the lock. When the new master crashes too, acquires report why the
// cluster is down, and a waiter succeeds after a restart.
func TestLocksRecoverFromAFailoverAndFromAClusterOutage(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 4 * time.Second
	z := fixture.NewCluster(t, 3, 1)
	l := z.Connect(holdfast.WithWatchdogTimeout(lease)).RLock("orders")
	h := z.MustLock(l)
	master := z.Nodes.MasterOf("orders")
	z.Server = z.Nodes.ReplicasOf(master)[0]
	w := fixture.StartWaiter(t.Context(), z.Client.RLock("orders"), holdfast.WithLease(time.Minute))
	master.Kill()
	redistest.Eventually(t, fixture.Timeout, "the replica is promoted", func() bool { return z.Nodes.MasterOf("orders") == z.Server })
	select {
	case <-h.Done():
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	case <-time.After(lease * 4 / 3): // it must have been renewed on the new master
		z.WantCount(h, "1")
		z.MustUnlock(h)
	}
	z.AwaitAndUnlock(lease+6*time.Second, w)

	elsewhere := "orders elsewhere"
	for i := 0; z.Nodes.MasterOf(elsewhere) == z.Server; i++ {
		elsewhere = fmt.Sprint("orders elsewhere ", i)
	}
	z.Server.Kill() // with one slot unserved, the whole cluster refuses commands
	for name, reason := range map[string]string{"orders": "connection refused", elsewhere: "CLUSTERDOWN"} {
		lock := z.Client.RLock(name)
		redistest.Eventually(t, fixture.Timeout, "the cluster is down", func() bool {
			h, err := lock.TryLock(z.Ctx(), 0, 0)
			if err == nil {
				_ = h.Unlock(z.Ctx()) // the cluster may be down by now
			}
			return err != nil && strings.Contains(err.Error(), reason)
		})
		_, err := lock.TryLock(z.Ctx(), redistest.ShortLease, 0)
		z.WantRefusal("TryLock", err, reason)
	}
	w = fixture.StartWaiter(z.Ctx(), z.Client.RLock("orders"))
	if err := z.Server.Restart(); err != nil {
		z.Fatal(err)
	}
	z.AwaitAndUnlock(fixture.Timeout, w)
}
