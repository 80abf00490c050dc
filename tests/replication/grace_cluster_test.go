package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// endlessGrace makes a single attempt fail if it meets a grace period, however slow the machine.
var endlessGrace = holdfast.WithFailoverGrace(time.Hour)

// nameOn returns a lock name whose slot is on node.
func nameOn(z *fixture.Cluster, node *redistest.Server) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("orders:", i); z.Nodes.MasterOf(name) == node {
			return name
		}
	}
}

// firstMarker is the marker that clients prefer on its node.
const firstMarker = "holdfast_recovery:0:epoch"

// firstMarkerAndOtherNode returns the two nodes of a cluster.
func firstMarkerAndOtherNode(z *fixture.Cluster) (withMarker, other *redistest.Server) {
	a, b := z.Nodes.Nodes[0], z.Nodes.Nodes[1]
	if z.Nodes.MasterOf(firstMarker) == a {
		return a, b
	}
	return b, a
}

// The replaced master keeps its connections and redirects the acquire, so nothing but that
// redirect shows the failover to a client that has just checked the marker.
func TestAClusterFailoverStartsAGracePeriodOnlyOnItsShard(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 3, 1)
	rdb := z.Nodes.Client(t)
	rdb.OnNewNode(func(node *redis.Client) {
		node.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if cmd.Name() == "eval" && len(cmd.Args()) == 3 {
				return errors.New("no receipt")
			}
			return nil
		}))
	})
	master, client := z.Nodes.MasterOf("orders"), z.NewClient(rdb, endlessGrace)
	z.MustUnlock(z.MustLock(client.RLock("orders")))
	z.AwaitReplica(master)
	replica := z.Nodes.ReplicasOf(master)[0]
	z.ExecOn(replica, "CLUSTER", "FAILOVER")
	redistest.Eventually(t, fixture.Timeout, "a lock meets the grace period", func() bool {
		promoted := strings.Contains(replica.Do(z.Ctx(), "INFO", "replication").String(), "role:master")
		ctx, cancel := context.WithTimeout(z.Ctx(), time.Minute)
		defer cancel()
		h, err := client.RLock("orders").Lock(ctx, fixture.SingleAttempt)
		if err == nil && promoted {
			t.Error("got a lock after the promotion, want a grace period")
		}
		if err == nil {
			_ = h.Unlock(z.Ctx())
		}
		return err != nil && strings.Contains(err.Error(), "grace period")
	})
	for _, name := range fixture.NumberedNames("job:%d", 20) {
		if owner := z.Nodes.MasterOf(name); owner != master && owner != replica {
			z.MustUnlock(z.MustLock(client.RLock(name), fixture.SingleAttempt))
		}
	}
}

// The client chooses the old master, and its slot map changes before the acquire is sent. No
// redirect then shows the failover. The name mapper runs during the search for the marker, and
// the hook runs after the client has decided that a read of the marker is enough.
//
// The test uses a Sender, because a client would duplicate the paused acquire, and the
// duplicate's verdict would hide a wrong one.
func TestASlotMapThatChangesDuringAnAcquireHidesNoFailover(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"search", "read"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			z := fixture.NewCluster(t, 3, 1)
			master, rdb := z.Nodes.MasterOf("orders"), z.Nodes.Client(t)
			var armed atomic.Bool
			reached, proceed := make(chan struct{}), make(chan struct{})
			pauseAt := func(at string) {
				if at == step && armed.CompareAndSwap(true, false) {
					close(reached)
					<-proceed
				}
			}
			rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
				if cmds[len(cmds)-1].Name() == "hget" {
					pauseAt("read")
				}
				return send()
			}))
			grant := script.New("test.grant", "return {1}")
			program := script.NewProgram(grant)
			sender := script.NewSender(rdb, program)
			t.Cleanup(sender.Close)
			sender.Configure(context.Background(), script.Options{Confirmation: script.Confirmation{
				Grace: time.Hour,
				Key:   func(name string) string { pauseAt("search"); return name },
			}})
			sender.Confirmer.ReliesOnHolds = func() bool { return false }
			sender.Confirmer.OnGrace = func(string, *script.RecoveryError) {}
			acquire := func() error {
				call := sender.Start(sender.Confirmer.Grant(script.Op{Script: grant, Keys: []string{"orders"}, Heeds: script.HeedsGrace}))
				<-call.Done
				return call.Replies[0].Err
			}
			z.WantError("the first acquire", acquire(), nil)
			z.AwaitReplica(master)

			armed.Store(true)
			result := make(chan error, 1)
			go func() {
				var err error
				for err == nil && armed.Load() {
					err = acquire()
				}
				result <- err
			}()
			redistest.Await(t, fixture.Timeout, "an acquire pauses", reached)
			replica := z.Nodes.ReplicasOf(master)[0]
			z.ExecOn(replica, "CLUSTER", "FAILOVER")
			z.Nodes.AwaitOwner(t, keys.Slot("orders"), replica)
			awaitRoute(z, rdb, "orders", replica)
			// Loading the script during the acquire would lead to a witness by itself.
			loader := script.NewSender(z.Nodes.Client(t), program)
			t.Cleanup(loader.Close)
			<-loader.Start(script.Op{Script: grant, Keys: []string{"orders"}}).Done
			close(proceed)
			err := redistest.Await(t, redistest.HangTimeout, "the acquire ends", result)
			if pause := new(script.RecoveryError); !errors.As(err, &pause) || !pause.Grace {
				t.Errorf("the acquire: got %v, want the error of a grace period", err)
			}
		})
	}
}

// The first marker moves to a node that has just started, as in scaling out. That pauses neither
// node. A client that used the target's own marker changes to the one that new clients choose, so
// that they share its grace period.
func TestReshardingStartsNoGracePeriodAndLeavesOneMarkerInUse(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	source, target := firstMarkerAndOtherNode(z)
	rdb, names := z.Nodes.Client(t), []string{nameOn(z, source), nameOn(z, target)}
	client := z.NewClient(rdb, endlessGrace)
	useBoth := func(c *holdfast.Client) {
		t.Helper()
		for _, name := range names {
			z.MustUnlock(z.MustLock(c.RLock(name), holdfast.WithWait(5*time.Second)))
		}
	}
	useBoth(client)
	slot := keys.Slot(firstMarker)
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), slot, source, target), nil)
	z.WantError("MoveKeys", z.Nodes.MoveKeys(z.Ctx(), source, target, firstMarker), nil)
	useBoth(client)
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, source, target), nil)
	z.Nodes.AwaitOwner(t, slot, target)
	useBoth(z.Connect(endlessGrace))

	z.ExecOn(target, "DEL", firstMarker)
	redistest.Eventually(t, fixture.Timeout, "the first client uses the marker that has moved", func() bool {
		rdb.ReloadState(z.Ctx())
		if h, err := client.RLock(names[1]).Lock(z.Ctx(), fixture.SingleAttempt); err == nil {
			z.MustUnlock(h)
		}
		return target.Do(z.Ctx(), "EXISTS", firstMarker).Val() == int64(1)
	})
}

// The holder's witness follows the marker to the target, whose run ID must not count as an
// earlier one of the source.
func TestAMarkerThatHasMovedAwayShowsNoRestart(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	source, target := firstMarkerAndOtherNode(z)
	rdb := z.Nodes.Client(t)
	lock := z.NewClient(rdb, endlessGrace).RLock(nameOn(z, source))
	z.MustUnlock(z.MustLock(lock))
	z.Nodes.MoveSlot(t, keys.Slot(firstMarker), source, target)
	z.MustUnlock(z.MustLock(lock, fixture.SingleAttempt))
	awaitRoute(z, rdb, firstMarker, target)
	z.MustUnlock(z.MustLock(lock, fixture.SingleAttempt))
}

// The contender's slot map names the source, which stays healthy. So does the holder's during a
// migration. Its lease is too long for a renewal to show the loss.
func TestARedirectedLockIsCheckedOnTheNodeThatHasIt(t *testing.T) {
	t.Parallel()
	for _, redirect := range []string{"MOVED", "ASK"} {
		t.Run(redirect, func(t *testing.T) {
			t.Parallel()
			z := fixture.NewCluster(t, 2, 0)
			source, target := firstMarkerAndOtherNode(z)
			name, contender := nameOn(z, source), z.Connect(endlessGrace)
			z.MustUnlock(z.MustLock(contender.RLock(name)))
			z.MustUnlock(z.MustLock(contender.RLock(nameOn(z, target))))
			if redirect == "ASK" {
				z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot(name), source, target), nil)
			} else {
				z.Nodes.MoveSlot(t, keys.Slot(name), source, target)
			}
			lost := z.MustLock(z.Connect(endlessGrace, holdfast.WithWatchdogTimeout(time.Hour)).RLock(name)).Done()
			time.Sleep(1500 * time.Millisecond) // past the first verification
			z.WantError("Restart", target.Restart(), nil)
			redistest.Eventually(t, fixture.Timeout, "the cluster is healthy", func() bool { return z.Nodes.Healthy() == nil })
			_, err := contender.RLock(name).Lock(z.Ctx(), fixture.SingleAttempt)
			wantUnavailable(z.Env, "the contender", err, "failover grace period")
			redistest.Await(t, fixture.Timeout, "the holder notices", lost)
		})
	}
}

// An interrupted resharding leaves a slot in this state indefinitely.
func TestAMigratingSlotCausesNoReloadsAndNoRepeatedVerification(t *testing.T) {
	t.Parallel()
	const locks = 100
	z := fixture.NewCluster(t, 2, 0)
	source, target := firstMarkerAndOtherNode(z)
	rdb, name := z.Nodes.Client(t), nameOn(z, source)
	client := z.NewClient(rdb, holdfast.WithWatchdogTimeout(time.Hour))
	calls := func(command string) (total int) {
		for _, node := range z.Nodes.Nodes {
			_, stats, _ := strings.Cut(node.Do(z.Ctx(), "INFO", "commandstats").String(), "cmdstat_"+command+":")
			var n int
			_, _ = fmt.Sscanf(stats, "calls=%d", &n) // absent until the first call
			total += n
		}
		return total
	}
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot(name), source, target), nil)
	z.LockAll(client, fixture.NumberedNames("idle:%d", 4*locks))
	before, start := calls("cluster|slots"), time.Now()
	for range locks {
		z.MustUnlock(z.MustLock(client.RLock(name)))
	}
	// go-redis itself reloads in the background, at most five times a second.
	if got, most := calls("cluster|slots")-before, locks/2+int(5*time.Since(start).Seconds()); got > most {
		t.Errorf("got %d reloads of the slot map, want at most %d", got, most)
	}
	z.MustLock(client.RLock(name))
	redistest.Eventually(t, fixture.Timeout, "three polls verify no holds", func() bool {
		before := calls("evalsha")
		time.Sleep(1500 * time.Millisecond)
		return calls("evalsha")-before < locks
	})
}

// awaitRoute reloads the slot map of rdb until it has key on node.
func awaitRoute(z *fixture.Cluster, rdb *redis.ClusterClient, key string, node *redistest.Server) {
	z.Helper()
	redistest.Eventually(z.T, fixture.Timeout, "the slot map has the new master", func() bool {
		rdb.ReloadState(z.Ctx())
		master, err := rdb.MasterForKey(z.Ctx(), key)
		return err == nil && master.Options().Addr == node.Addr()
	})
}

// The client knows the target only by its own marker, which the one that has moved there replaces.
func TestARestartAfterReshardingStartsAGracePeriod(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	source, target := firstMarkerAndOtherNode(z)
	rdb, name := z.Nodes.Client(t), nameOn(z, target)
	client := z.NewClient(rdb, endlessGrace)
	z.MustUnlock(z.MustLock(client.RLock(name)))
	slot := keys.Slot(firstMarker)
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), slot, source, target), nil)
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, source, target), nil)
	z.Nodes.AwaitOwner(t, slot, target)
	redistest.Eventually(t, fixture.Timeout, "the client has the new slot map", func() bool {
		rdb.ReloadState(z.Ctx())
		node, err := rdb.MasterForKey(z.Ctx(), firstMarker)
		return err == nil && node.Options().Addr == target.Addr()
	})
	z.WantError("Restart", target.Restart(), nil)
	redistest.Eventually(t, fixture.Timeout, "the cluster is healthy", func() bool { return z.Nodes.Healthy() == nil })

	_, err := client.RLock(name).Lock(z.Ctx(), fixture.SingleAttempt)
	if !errors.Is(err, holdfast.ErrUnavailable) || !strings.Contains(err.Error(), "grace period") {
		t.Errorf("got %v, want a grace period", err)
	}
}
