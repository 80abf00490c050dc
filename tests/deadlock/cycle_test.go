package deadlock

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A deployment is a set of running servers, and the config with which a worker uses them.
type deployment struct {
	config
	cluster *redistest.Cluster // nil for other deployments
}

func startServer(t *testing.T) deployment {
	return deployment{config: config{Addrs: []string{redistest.Start(t).Addr()}}}
}

func startCluster(t *testing.T, replicas int) deployment {
	// With the default timeout of a second, a slow machine would cause failovers.
	cluster := redistest.StartCluster(t, 3, replicas, "--cluster-node-timeout", "15000")
	return deployment{config{Addrs: cluster.Addrs()}, cluster}
}

func (d deployment) withNameMapper() deployment {
	d.NamePrefix = "shop:"
	return d
}

// sameNode reports whether two names are on the same node of a cluster.
func (d deployment) sameNode(a, b string) bool {
	return d.cluster != nil && d.cluster.MasterOf(d.key(a)) == d.cluster.MasterOf(d.key(b))
}

// runCycle runs a parallel subtest in which the given links form a deadlock.
func runCycle(t *testing.T, name string, d deployment, links []link) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		r := newRing(t, d, links)
		r.wantOneVictim(r.deadlock())
	})
}

// runCycles runs cycles of two, three and ten processes with mixed lock types.
func runCycles(t *testing.T, d deployment) {
	for _, links := range [][]link{links[:2], links[4:7], links} {
		runCycle(t, fmt.Sprint(len(links), " processes"), d, links)
	}
}

// Two, three or ten processes with mixed lock types wait for each other in a cycle.
// Exactly one call, the victim, gets ErrDeadlock with the whole cycle in its message. The
// others keep waiting, and acquire once the victim unlocks.
func TestACycleOfProcessesHasOneVictim(t *testing.T) {
	t.Parallel()
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		runCycles(t, startServer(t))
	})
	t.Run("cluster with a name mapper", func(t *testing.T) {
		t.Parallel()
		runCycles(t, startCluster(t, 0).withNameMapper())
	})
	t.Run("cluster", func(t *testing.T) {
		redistest.Long(t)
		t.Parallel()
		runCycles(t, startCluster(t, 0))
	})
}

// In a mixed cycle, the victim is always a writer or a multi lock, so each cycle here has
// two processes that use the same lock types. Exactly one gets ErrDeadlock, and the other
// acquires once the victim unlocks.
func TestEveryTypeOfLockCanBeTheVictim(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for name, d := range map[string]deployment{"server": startServer(t).withNameMapper(), "cluster": startCluster(t, 0)} {
		for _, l := range links {
			runCycle(t, fmt.Sprintf("%s/%s behind %s", name, l.needed, l.held), d, []link{l, l})
		}
	}
}

// Processes deadlock behind a key-prefix hook, a sharding proxy or twemproxy, or on a
// cluster with reads from replicas. Exactly one call gets ErrDeadlock with the whole
// cycle in its message, and the others acquire once it unlocks.
func TestACycleHasOneVictimInOtherDeployments(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	// Fair locks and multi locks cannot poll, so they need pub/sub, which twemproxy lacks.
	subscribes := func(l link) bool { return l.needed == "fair" || strings.Contains(l.needed, " ") }
	for name, deploy := range map[string]func(t *testing.T) deployment{
		"key-prefix hook": func(t *testing.T) deployment {
			d := startServer(t)
			d.KeyPrefix = "app:"
			return d
		},
		"sharding proxy": func(t *testing.T) deployment {
			proxy := redistest.ShardProxy{Servers: []*redistest.Server{redistest.Start(t), redistest.Start(t)}}
			return deployment{config: config{Addrs: []string{proxy.Start(t)}}}
		},
		"twemproxy": func(t *testing.T) deployment {
			addr := redistest.StartTwemproxy(t, "{}", redistest.Start(t), redistest.Start(t))
			return deployment{config: config{Addrs: []string{addr}, Twemproxy: true}}
		},
		"cluster with reads from replicas": func(t *testing.T) deployment {
			d := startCluster(t, 1)
			d.ReadReplicas = true
			return d
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, links := deploy(t), slices.Clone(links)
			if d.Twemproxy {
				links = slices.DeleteFunc(links, func(l link) bool { return subscribes(l) || strings.Contains(l.held, "fair") })
			}
			r := newRing(t, d, links)
			r.wantOneVictim(r.deadlock())
		})
	}
}
