package failover

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A master is stopped with SIGSTOP, so it accepts connections but never replies. Clients with
// go-redis's default options, half of them wrapped, keep their holds and acquire other locks on
// the promoted replica. Package network asserts how soon for a cluster, in virtual time.
func TestHoldsSurviveAFrozenMaster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	t.Run("sentinel", func(t *testing.T) {
		p, servers := newPlannedFixture(t), redistest.StartSentinel(t, 1)
		master := servers.Master()
		p.survivesFreeze(master, func() redis.UniversalClient { return servers.Client(t) },
			func() { servers.WaitNewMaster(t, master) })
	})
	t.Run("cluster", func(t *testing.T) {
		p, servers := newPlannedFixture(t), redistest.StartCluster(t, 3, 1)
		master := servers.MasterOf(tag)
		replica := servers.ReplicasOf(master)[0]
		p.survivesFreeze(master, func() redis.UniversalClient { return servers.Client(t) }, func() {
			p.eventually("the replica is promoted", func() bool {
				return replica.Do(p.ctx, "SET", tag+"promoted", 1).Err() == nil
			})
		})
	})
}

func (p *plannedFixture) survivesFreeze(master *redistest.Server, dial func() redis.UniversalClient, awaitPromotion func()) {
	const clients = 20
	var all []*holdfast.Client
	for i := range clients {
		rdb := dial()
		if i%2 == 1 {
			rdb = fixture.WrappedClient{UniversalClient: rdb}
		}
		client := p.process(rdb).clients[0]
		h, err := client.RLock(fmt.Sprint(tag, "job", i)).Lock(p.ctx)
		p.must(err)
		all, p.holds = append(all, client), append(p.holds, h)
	}
	p.awaitReplicas(master, 1)
	p.must(master.Pause())
	defer master.Kill()

	ctx, cancel := context.WithTimeout(p.ctx, stepTimeout)
	defer p.tasks.Wait()
	defer cancel()
	recovered := make(chan error, clients)
	for i, client := range all {
		p.tasks.Go(func() {
			for lock := client.RLock(fmt.Sprint(tag, "request", i)); ; {
				err := lock.Do(ctx, func(context.Context) error { return nil }, holdfast.WithWait(time.Second))
				if err == nil || ctx.Err() != nil {
					recovered <- err
					return
				}
			}
		})
	}
	awaitPromotion()
	promoted := time.Now()
	for range clients {
		p.must(<-recovered)
	}
	p.Logf("the last client acquired a lock %v after the promotion", time.Since(promoted))
	p.unlockAll()
}
