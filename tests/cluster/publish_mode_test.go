package cluster

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// peerOwner is the owner of a peer's locks and queue entries.
const peerOwner = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:1"

func shardedPeer(z *fixture.Cluster) fixture.Peer { return fixture.Peer{Cluster: z, Sharded: true} }
func classicPeer(z *fixture.Cluster) fixture.Peer { return fixture.Peer{Cluster: z} }

// lockAsPeer acquires a plain lock for peer. release deletes it and publishes a message
// in the peer's mode. It does so atomically, or a waiter's periodic check could find the
// lock free before the message is sent.
func lockAsPeer(peer fixture.Peer, name string) (release func()) {
	peer.Helper()
	rdb, ctx := peer.RDB(), peer.Ctx()
	if err := errors.Join(rdb.HSet(ctx, name, peerOwner, 1).Err(), rdb.PExpire(ctx, name, time.Minute).Err()); err != nil {
		peer.Fatal(err)
	}
	return func() {
		const script = "redis.call('DEL', KEYS[1]) return redis.call(ARGV[1], ARGV[2], '0')"
		if err := rdb.Eval(peer.Ctx(), script, []string{name}, peer.String(), keys.Channel(name)).Err(); err != nil {
			peer.Fatal(err)
		}
	}
}

// enqueue appends an entry for owner to a fair lock's queue, and returns the channel on
// which that owner is notified.
func enqueue(peer fixture.Peer, name, owner string, expires time.Time) (channel string) {
	peer.Helper()
	rdb, ctx := peer.RDB(), peer.Ctx()
	timeout := redis.Z{Member: owner, Score: float64(expires.UnixMilli())}
	// The expiry comes first. A late duplicate of the holder's acquire would remove an
	// entry that has none.
	if err := errors.Join(rdb.ZAdd(ctx, keys.Timeout(name), timeout).Err(), rdb.RPush(ctx, keys.Queue(name), owner).Err()); err != nil {
		peer.Fatal(err)
	}
	return keys.Channel(name) + ":" + owner
}

// wantMutualWakeUps fails the test unless client and each peer receive each other's
// release messages. The client must report to r.
func wantMutualWakeUps(client *holdfast.Client, r fixture.Recorder, peers ...fixture.Peer) {
	for _, peer := range peers {
		peer.Helper()
		wantPeerIsNotified(peer, client)
		wantWokenByPeer(peer, client, r)
	}
}

// wantPeerIsNotified fails the test unless peer receives a message for each way in which
// client can make a lock available. A peer does not poll, so only a message satisfies it.
func wantPeerIsNotified(peer fixture.Peer, client *holdfast.Client) {
	z := peer.Cluster
	z.Helper()
	for kind, prepare := range map[string]func(name string) (channel string, release func()){
		"RLock": func(name string) (string, func()) {
			h := z.MustLock(client.RLock(name))
			return keys.Channel(name), func() { z.MustUnlock(h) }
		},
		"MultiLock": func(name string) (string, func()) {
			h := z.MustLock(client.MultiLock(client.RLock(name), client.RLock("{"+name+"}"), client.RLock("{"+name+"} too")))
			return keys.Channel(name), func() { z.MustUnlock(h) }
		},
		"ForceUnlock": func(name string) (string, func()) {
			z.MustLock(client.RLock(name))
			return keys.Channel(name), func() {
				if _, err := client.RLock(name).ForceUnlock(z.Ctx()); err != nil {
					z.Fatal(err)
				}
			}
		},
		"FairLock": func(name string) (string, func()) {
			h := z.MustLock(client.FairLock(name))
			return enqueue(peer, name, peerOwner, time.Now().Add(time.Minute)), func() { z.MustUnlock(h) }
		},
		"a fair TryLock that removes an expired head": func(name string) (string, func()) {
			enqueue(peer, name, "expired", time.UnixMilli(1))
			return enqueue(peer, name, peerOwner, time.Now().Add(time.Minute)), func() {
				_, err := client.FairLock(name).TryLock(z.Ctx(), 0, 0)
				z.WantError("TryLock behind the peer", err, holdfast.ErrNotAcquired)
			}
		},
	} {
		channel, release := prepare(fmt.Sprintf("orders %s %v", kind, peer))
		received := peer.Subscribe(channel)
		release()
		z.Await(fixture.Timeout, fmt.Sprintf("%s: the peer receives a message sent with %v", kind, peer), received)
	}
}

// wantWokenByPeer fails the test unless a release message of peer wakes the waiters of
// client, which must report to r.
func wantWokenByPeer(peer fixture.Peer, client *holdfast.Client, r fixture.Recorder) {
	z := peer.Cluster
	z.Helper()
	for kind, open := range map[string]func(name string) holdfast.Lock{
		"RLock": func(name string) holdfast.Lock { return client.RLock(name) },
		"MultiLock": func(name string) holdfast.Lock {
			return client.MultiLock(client.RLock(name), client.RLock("{"+name+"} too"))
		},
	} {
		name := fmt.Sprintf("orders of a peer %s %v", kind, peer)
		release := lockAsPeer(peer, name)
		w := fixture.StartWaiter(z.Ctx(), open(name))
		z.AwaitSubscriber(keys.Channel(name), peer.Sharded)
		z.WantReleaseWakes(r, fmt.Sprintf("%s after %v", kind, peer), w, release)
	}
}

// wrapByMethod returns a function that wraps a client by calling the named method. It
// uses reflection, because the oldest supported go-redis lacks these methods.
func wrapByMethod(name string) func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
	return func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
		method := reflect.ValueOf(rdb).MethodByName(name)
		if !method.IsValid() {
			return nil, fmt.Errorf("%s: %w", name, errors.ErrUnsupported)
		}
		results := method.Call(nil)
		err, _ := results[1].Interface().(error)
		return results[0].Interface().(redis.UniversalClient), err
	}
}

// holdfast cannot recognize a cluster client inside another type. The client must still
// wake, and be woken by, peers that use either PUBLISH or SPUBLISH.
func TestAWrappedClusterClientUsesBothPublishModes(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	for name, wrap := range map[string]func(rdb *redis.ClusterClient) (redis.UniversalClient, error){
		"embedded as an interface": func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
			return &fixture.WrappedClient{UniversalClient: rdb}, nil
		},
		"embedded as a concrete type": func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
			return fixture.WrappedClusterClient{ClusterClient: rdb}, nil
		},
		"AutoPipeline":      wrapByMethod("AutoPipeline"),
		"AsyncAutoPipeline": wrapByMethod("AsyncAutoPipeline"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := fixture.NewCluster(t, 3, 0)
			rdb, err := wrap(z.Nodes.Client(t))
			if errors.Is(err, errors.ErrUnsupported) {
				t.Skip(err)
			}
			if err != nil {
				t.Fatal(err)
			}
			r := fixture.NewRecorder()
			wantMutualWakeUps(z.NewClient(rdb, r.Options()...), r, shardedPeer(z), classicPeer(z))
		})
	}
}

// Without PUBSUB SHARDNUMSUB, a client cannot detect sharded pub/sub. It then uses each
// mode that its ACL permits, and tries a forbidden command at most once per probe.
func TestAClientDeniedShardNumSubUsesEveryPermittedPublishMode(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	documented := func() []string {
		rules := append(fixture.DocumentedACL(t, fixture.ClusterACL), fixture.DocumentedACL(t, fixture.FairLockACL)...)
		return append(rules, "~*", "allchannels", "-pubsub|shardnumsub")
	}
	for name, row := range map[string]struct {
		rules            []string
		sharded, classic bool
	}{
		"all other permissions": {[]string{"reset", "on", ">CHANGE-ME", "~*", "&*", "+@all", "-pubsub"}, true, true},
		"the documented ACL":    {documented(), true, false},
		"only classic pub/sub":  {append(documented(), "-spublish", "-ssubscribe", "-sunsubscribe", "+publish", "+subscribe", "+unsubscribe"), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := fixture.NewCluster(t, 3, 0)
			fixture.SetUser(t, z.Nodes.Nodes, row.rules)
			rdb := z.Nodes.Client(t, func(o *redis.ClusterOptions) { o.Username, o.Password = "locker", "CHANGE-ME" })
			var peers []fixture.Peer
			if row.sharded {
				peers = append(peers, shardedPeer(z))
			}
			if row.classic {
				peers = append(peers, classicPeer(z))
			}
			r := fixture.NewRecorder()
			wantMutualWakeUps(z.NewClient(rdb, r.Options()...), r, peers...)
			readLogs := func() (logs string) {
				for _, node := range z.Nodes.Nodes {
					logs += node.Do(z.Ctx(), "ACL", "LOG").String()
				}
				return logs
			}
			// A slow probe is followed by others, and each begins with a denial of its own.
			logs, probes := readLogs(), countDenials(readLogs(), "pubsub|shardnumsub")
			for _, command := range []string{"publish", "spublish", "subscribe", "ssubscribe"} {
				if n := countDenials(logs, command); n > probes {
					t.Errorf("%s: got %d denials, want at most %d: %s", command, n, probes, logs)
				}
			}
		})
	}
}

// countDenials returns how often a command was denied, according to the text of ACL LOG.
func countDenials(log, command string) (n int) {
	for entry := range strings.SplitSeq(log, "[count ") {
		if strings.Contains(entry, " object "+command+" ") {
			var count int
			_, _ = fmt.Sscan(entry, &count)
			n += count
		}
	}
	return n
}

// A plain client can use every lock of a cluster with one node. It cannot know which mode
// the other clients use, so it publishes and subscribes in both.
func TestAPlainClientOfASingleNodeClusterUsesBothPublishModes(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	z, r := fixture.NewCluster(t, 1, 0), fixture.NewRecorder()
	client := z.NewClient(z.Nodes.Nodes[0].Client(t), r.Options()...)
	// The client detects the cluster after its first acquire, and uses only PUBLISH until
	// then.
	z.MustUnlock(z.MustLock(client.RLock("orders")))
	wantMutualWakeUps(client, r, shardedPeer(z), classicPeer(z))
}
