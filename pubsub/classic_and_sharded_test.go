package pubsub

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func classicAndSharded(context.Context) (Ways, error) { return Both, nil }

// A wrappedClient hides the type of a cluster client, so that the manager has no access
// to the clients of its nodes.
type wrappedClient struct{ redis.UniversalClient }

// publishBothAndAwait checks that SPUBLISH and PUBLISH each wake s.
func publishBothAndAwait(t *testing.T, rdb *redis.ClusterClient, s *Subscription) {
	t.Helper()
	spublish(t, rdb, s)
	takeWake(s)
	if err := rdb.Publish(t.Context(), s.topic.channel, "0").Err(); err != nil {
		t.Fatal(err)
	}
	awaitWake(t, s)
}

// A wrapper hides the cluster client's type. Each of 60 channels is still woken by both
// PUBLISH and SPUBLISH, over one sharded connection per node and one classic connection.
// A channel follows its slot, and the connections are closed after the last subscription.
func TestAWrappedClusterClientReceivesClassicAndShardedMessages(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	cluster := redistest.StartCluster(t, 3, 0)
	rdb := cluster.Client(t)
	m := start(t, wrappedClient{cluster.Client(t)}, Config{Ways: classicAndSharded, Linger: 50 * time.Millisecond})
	var subs []*Subscription
	for _, node := range cluster.Nodes {
		for _, c := range channelsOn(t, cluster, node, 20) {
			subs = append(subs, m.Subscribe(c))
		}
	}
	for _, s := range subs {
		awaitConfirmed(t, s)
		publishBothAndAwait(t, rdb, s)
	}
	conns := 0
	for _, node := range cluster.Nodes {
		conns += pubsubClients(t, node)
	}
	if want := len(cluster.Nodes) + 1; conns != want {
		t.Errorf("got %d connections for %d channels, want %d", conns, len(subs), want)
	}

	from, to := cluster.Nodes[0], cluster.Nodes[1]
	moving := subs[0]
	cluster.MoveSlot(t, slotOf(t, from, moving.topic.channel), from, to)
	redistest.Eventually(t, waitTimeout, "the channel is subscribed on the new owner", func() bool { return shardNumsub(t, to, moving.topic.channel) == 1 })
	awaitConfirmed(t, moving)
	publishBothAndAwait(t, rdb, moving)
	publishBothAndAwait(t, rdb, subs[1])

	for _, s := range subs {
		s.Close()
	}
	redistest.Eventually(t, waitTimeout, "all channels are unsubscribed", func() bool { return m.subscribed.Load() == 0 })
	redistest.Eventually(t, waitTimeout, "no connection is left", func() bool {
		return !slices.ContainsFunc(cluster.Nodes, func(node *redistest.Server) bool { return pubsubClients(t, node) > 0 })
	})
}

// The manager uses both commands. While the ACL allows either one, a subscription is
// confirmed without an error and receives that kind of message. While it forbids both, a
// new subscription reports NOPERM.
func TestASubscriptionFailsOnlyIfSubscribeAndSSubscribeAreBothRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		server := redistest.Start(t)
		setACL(t, server, "on", ">p", "+@all", "-subscribe", "allchannels")
		m := start(t, server.Client(t, withUser("u", "p")), Config{Ways: classicAndSharded})
		s := m.confirmed(t, "a")
		if err := s.Err(); err != nil {
			t.Errorf("got %v, want no error while SSUBSCRIBE is allowed", err)
		}
		if err := server.Do(t.Context(), "SPUBLISH", "a", "0").Err(); err != nil {
			t.Fatal(err)
		}
		awaitWake(t, s)
		setACL(t, server, "-ssubscribe")
		forbidden := m.Subscribe("b")
		awaitErr(t, forbidden, "NOPERM")
		setACL(t, server, "+subscribe")
		awaitConfirmed(t, forbidden)
		if err := forbidden.Err(); err != nil {
			t.Errorf("after the confirmation: got %v, want no error", err)
		}
		publish(t, server, "b")
		awaitWake(t, forbidden)
	})
}

// A channel is subscribed on a classic and a sharded connection. Follow's onResubscribe
// callback is not called for the first confirmation, but is called after either
// connection has been killed.
func TestFollowReportsTheLossOfEitherConnection(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"subscribe", "ssubscribe"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			redistest.Virtual(t, func(t *testing.T) {
				redistest.NeedRedis(t, 7, 0, "no sharded channels")
				server := redistest.Start(t)
				m := start(t, server.Client(t), Config{Ways: classicAndSharded})
				var resubscribed atomic.Int32
				s := m.Follow("a", func(string) {}, func() { resubscribed.Add(1) })
				awaitConfirmed(t, s)
				if got := resubscribed.Load(); got != 0 {
					t.Fatalf("got %d calls before any interruption, want 0", got)
				}

				clients, err := server.Do(t.Context(), "CLIENT", "LIST", "TYPE", "pubsub").Text()
				match := regexp.MustCompile(`(?m)^id=(\d+) .* ` + strings.TrimSuffix(command, "scribe") + `=1 `).FindStringSubmatch(clients)
				if match == nil {
					t.Fatalf("got the clients %q (%v), want one that has sent %s", clients, err, command)
				}
				if err := server.Do(t.Context(), "CLIENT", "KILL", "ID", match[1]).Err(); err != nil {
					t.Fatal(err)
				}
				redistest.Eventually(t, waitTimeout, "onResubscribe is called", func() bool { return resubscribed.Load() > 0 })
			})
		})
	}
}
