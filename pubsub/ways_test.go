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

func bothWays(context.Context) (Ways, error) { return Both, nil }

// A wrapped client is one that we cannot ask who serves a slot.
type wrapped struct{ redis.UniversalClient }

// heard publishes in each way, and a subscription is woken by either.
func heard(t *testing.T, rdb *redis.ClusterClient, s *Subscription) {
	t.Helper()
	spublish(t, rdb, s)
	taken(s)
	if err := rdb.Publish(t.Context(), s.topic.channel, "0").Err(); err != nil {
		t.Fatal(err)
	}
	awaitWake(t, s)
}

// Channels of many slots need one connection to each node, and one for what is published anywhere; they follow their
// slots, and are gone soon after the last subscription.
func TestBothWaysOfAWrappedClient(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	cluster := redistest.StartCluster(t, 3, 0)
	rdb := cluster.Client(t)
	m := start(t, wrapped{cluster.Client(t)}, Config{Ways: bothWays, Linger: 50 * time.Millisecond})
	var subs []*Subscription
	for _, node := range cluster.Nodes {
		for _, c := range channelsOn(t, cluster, node, 20) {
			subs = append(subs, m.Subscribe(c))
		}
	}
	for _, s := range subs {
		awaitConfirmed(t, s)
		heard(t, rdb, s)
	}
	conns := 0
	for _, node := range cluster.Nodes {
		conns += pubsubClients(t, node)
	}
	if want := len(cluster.Nodes) + 1; conns != want {
		t.Errorf("%d connections for %d channels, want %d", conns, len(subs), want)
	}

	from, to := cluster.Nodes[0], cluster.Nodes[1]
	moving := subs[0]
	cluster.MoveSlot(t, slotOf(t, from, moving.topic.channel), from, to)
	redistest.Eventually(t, patience, "subscribed at the new owner", func() bool { return shardNumsub(t, to, moving.topic.channel) == 1 })
	awaitConfirmed(t, moving)
	heard(t, rdb, moving)
	heard(t, rdb, subs[1])

	for _, s := range subs {
		s.Close()
	}
	redistest.Eventually(t, patience, "unsubscribed", func() bool { return m.subscribed.Load() == 0 })
	redistest.Eventually(t, patience, "no connection is left", func() bool {
		return !slices.ContainsFunc(cluster.Nodes, func(node *redistest.Server) bool { return pubsubClients(t, node) > 0 })
	})
}

// One way is refused: the other one is heard. Both are: then somebody is told.
func TestOneOfBothWaysIsRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		server := redistest.Start(t)
		acl(t, server, "on", ">p", "+@all", "-subscribe", "allchannels")
		m := start(t, server.Client(t, as("u", "p")), Config{Ways: bothWays})
		s := m.confirmed(t, "a")
		if err := s.Err(); err != nil {
			t.Errorf("got %v, want none: one way is open", err)
		}
		if err := server.Do(t.Context(), "SPUBLISH", "a", "0").Err(); err != nil {
			t.Fatal(err)
		}
		awaitWake(t, s)
		acl(t, server, "-ssubscribe")
		no := m.Subscribe("b")
		awaitErr(t, no, "NOPERM")
		acl(t, server, "+subscribe")
		awaitConfirmed(t, no)
		if err := no.Err(); err != nil {
			t.Errorf("accepted, but error %v", err)
		}
		publish(t, server, "b")
		awaitWake(t, no)
	})
}

func TestFollowReportsTheLossOfEitherConnection(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"subscribe", "ssubscribe"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			redistest.Virtual(t, func(t *testing.T) {
				redistest.NeedRedis(t, 7, 0, "no sharded channels")
				server := redistest.Start(t)
				m := start(t, server.Client(t), Config{Ways: bothWays})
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
				redistest.Eventually(t, patience, "onResubscribe is called", func() bool { return resubscribed.Load() > 0 })
			})
		})
	}
}

func TestALookupThatPanicsIsRetried(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var lookups atomic.Int32
		m := start(t, redistest.Start(t).Client(t), Config{Ways: func(context.Context) (Ways, error) {
			if lookups.Add(1) == 1 {
				panic("a bug in a hook")
			}
			return Classic, nil
		}})
		m.confirmed(t, "a")
	})
}
