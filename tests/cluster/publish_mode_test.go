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

const neighbourOwner = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:1"

// holds takes the lock, and frees it with a message.
func holds(n fixture.Peer, name string) (frees func()) {
	n.Helper()
	rdb := n.RDB()
	if err := errors.Join(rdb.HSet(n.Ctx(), name, neighbourOwner, 1).Err(), rdb.PExpire(n.Ctx(), name, time.Minute).Err()); err != nil {
		n.Fatal(err)
	}
	return func() {
		publish := rdb.Publish
		if n.Sharded {
			publish = rdb.SPublish
		}
		if err := errors.Join(rdb.Del(n.Ctx(), name).Err(), publish(n.Ctx(), keys.Channel(name), "0").Err()); err != nil {
			n.Fatal(err)
		}
	}
}

// queues takes a place in a fair lock's queue.
func queues(n fixture.Peer, name string) {
	n.Helper()
	rdb := n.RDB()
	till := redis.Z{Member: neighbourOwner, Score: float64(time.Now().Add(time.Minute).UnixMilli())}
	if err := errors.Join(rdb.RPush(n.Ctx(), keys.Queue(name), neighbourOwner).Err(), rdb.ZAdd(n.Ctx(), keys.Timeout(name), till).Err()); err != nil {
		n.Fatal(err)
	}
}

// soon is what a message takes at most. Without one it is seconds.
const soon = time.Second

// wakesAndIsWoken has a client and its neighbours wake each other, with every kind of lock and of release.
func wakesAndIsWoken(z *fixture.Cluster, client *holdfast.Client, neighbours ...fixture.Peer) {
	z.Helper()
	for _, n := range neighbours {
		for what, release := range map[string]func(name string) (channel string, frees func()){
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
				queues(n, name)
				return keys.Channel(name) + ":" + neighbourOwner, func() { z.MustUnlock(h) }
			},
			"a fair TryLock that finds the first one dead": func(name string) (string, func()) {
				rdb := n.RDB()
				dead := redis.Z{Member: "dead", Score: 1}
				if err := errors.Join(rdb.RPush(z.Ctx(), keys.Queue(name), "dead").Err(), rdb.ZAdd(z.Ctx(), keys.Timeout(name), dead).Err()); err != nil {
					z.Fatal(err)
				}
				queues(n, name)
				return keys.Channel(name) + ":" + neighbourOwner, func() {
					_, err := client.FairLock(name).TryLock(z.Ctx(), 0, 0)
					z.WantError("TryLock behind others", err, holdfast.ErrNotAcquired)
				}
			},
		} {
			name := fmt.Sprintf("orders %s %v", what, n)
			channel, frees := release(name)
			heard := n.Subscribe(channel)
			frees()
			z.Await(soon, fmt.Sprintf("%s: who listens to %v hears of it", what, n), heard)
		}
		for what, lock := range map[string]func(name string) holdfast.Lock{
			"RLock": func(name string) holdfast.Lock { return client.RLock(name) },
			"MultiLock": func(name string) holdfast.Lock {
				return client.MultiLock(client.RLock(name), client.RLock(name+" too"))
			},
		} {
			name := fmt.Sprintf("orders of others %s %v", what, n)
			frees := holds(n, name)
			w := fixture.StartWaiter(z.Ctx(), lock(name))
			z.AwaitSubscriber(keys.Channel(name), n.Sharded)
			frees()
			z.Await(soon, fmt.Sprintf("%s: who waits hears %v", what, n), w.Done)
			z.AwaitAndUnlock(0, w)
		}
	}
}

// byMethod wraps a client by its method of this name, which the lowest version of go-redis that serves has not.
func byMethod(name string) func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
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

// A cluster client in a type that we do not know wakes everybody on its cluster, and is woken by them.
func TestHazardWrappedClusterClient(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	for name, wrap := range map[string]func(rdb *redis.ClusterClient) (redis.UniversalClient, error){
		"an interface in a type of their own": func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
			return &fixture.WrappedClient{UniversalClient: rdb}, nil
		},
		"embedded in a type of their own": func(rdb *redis.ClusterClient) (redis.UniversalClient, error) {
			return fixture.WrappedClusterClient{ClusterClient: rdb}, nil
		},
		"AutoPipeline":      byMethod("AutoPipeline"),
		"AsyncAutoPipeline": byMethod("AsyncAutoPipeline"),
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
			wakesAndIsWoken(z, z.NewClient(rdb), fixture.Peer{Cluster: z, Sharded: true}, fixture.Peer{Cluster: z, Sharded: false})
		})
	}
}

// aclOfCluster gives the user "locker" these rights on each node, and makes a client of his.
func aclOfCluster(z *fixture.Cluster, rules ...string) *holdfast.Client {
	z.Helper()
	fixture.SetUser(z.T, z.Nodes.Nodes, rules)
	return z.NewClient(z.Nodes.Client(z, func(o *redis.ClusterOptions) { o.Username, o.Password = "locker", "CHANGE-ME" }))
}

// Who may not ask a cluster whether it knows sharded channels wakes everybody, and is woken by them, as far
// as his rights go; and what he may not do is not tried again and again.
func TestHazardClusterWithoutTheRightToAsk(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	documented := func() []string {
		rules := append(fixture.DocumentedACL(t, 2), fixture.DocumentedACL(t, 3)...)
		return append(rules, "~*", "allchannels", "-pubsub|shardnumsub")
	}
	for name, row := range map[string]struct {
		rules            []string
		sharded, classic bool
	}{
		"all other rights":              {[]string{"reset", "on", ">CHANGE-ME", "~*", "&*", "+@all", "-pubsub"}, true, true},
		"the documented rights":         {documented(), true, false},
		"the rights of a single server": {append(documented(), "-spublish", "-ssubscribe", "-sunsubscribe", "+publish", "+subscribe", "+unsubscribe"), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := fixture.NewCluster(t, 3, 0)
			client := aclOfCluster(z, row.rules...)
			var neighbours []fixture.Peer
			if row.sharded {
				neighbours = append(neighbours, fixture.Peer{Cluster: z, Sharded: true})
			}
			if row.classic {
				neighbours = append(neighbours, fixture.Peer{Cluster: z, Sharded: false})
			}
			wakesAndIsWoken(z, client, neighbours...)
			for _, node := range z.Nodes.Nodes {
				log := node.Do(z.Ctx(), "ACL", "LOG").String()
				for _, command := range []string{"publish", "spublish", "subscribe", "ssubscribe"} {
					if n := refusalsOf(log, command); n > 1 {
						t.Errorf("%s was tried %d times, though it is forbidden: %s", command, n, log)
					}
				}
			}
		})
	}
}

// refusalsOf counts them in the text of ACL LOG.
func refusalsOf(log, command string) (n int) {
	for entry := range strings.SplitSeq(log, "[count ") {
		if strings.Contains(entry, " object "+command+" ") {
			var count int
			_, _ = fmt.Sscan(entry, &count)
			n += count
		}
	}
	return n
}
