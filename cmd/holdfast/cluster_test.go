package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// nameOnNode returns a name whose key is stored on the given node.
func nameOnNode(t *testing.T, rdb *redis.ClusterClient, node *redistest.Server, prefix, suffix string) string {
	t.Helper()
	for i := range 1000 {
		name := fmt.Sprint(prefix, i)
		if master, err := rdb.MasterForKey(t.Context(), name+suffix); err != nil {
			t.Fatal(err)
		} else if master.Options().Addr == node.Addr() {
			return name
		}
	}
	t.Fatal("no such name")
	return ""
}

// While a node is down or unresponsive, show and unlock work for locks on the other
// nodes, and wait exits with ExitUnavailable for a lock on that node. With the node down,
// ls, deadlocks and a show of several locks also print what they could read, report what
// is missing, and exit with ExitUnavailable.
func TestCommandsWorkWhileAClusterNodeIsUnavailable(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for name, fail := range map[string]func(*redistest.Server){"down": (*redistest.Server).Kill, "unresponsive": func(s *redistest.Server) { _ = s.Pause() }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testNodeOutage(t, fail)
		})
	}
}

func testNodeOutage(t *testing.T, fail func(*redistest.Server)) {
	c := redistest.StartCluster(t, 3, 0, "--cluster-require-full-coverage", "no")
	rdb := c.Client(t)
	dead := c.Nodes[2]
	// The lock is on a live node, and its holder's client key is on the dead one.
	name, lost := nameOnNode(t, rdb, c.Nodes[0], "orders:", ""), nameOnNode(t, rdb, dead, "orders:", "")
	other := nameOnNode(t, rdb, c.Nodes[1], "stock:", "")
	id := strings.TrimPrefix(nameOnNode(t, rdb, dead, "holdfast_client:billing-", ""), "holdfast_client:")
	for _, name := range []string{name, lost, other} {
		rdb.HSet(t.Context(), name, id+":1000000000000017", 1)
		rdb.PExpire(t.Context(), name, 10*time.Minute)
	}
	// This cycle needs only the live nodes.
	stuck := nameOnNode(t, rdb, c.Nodes[1], "stuck:", "")
	seedCycle(t, rdb, strings.TrimPrefix(nameOnNode(t, rdb, c.Nodes[0], "holdfast_client:shop-", ""), "holdfast_client:"), stuck, "")
	fail(dead)
	redistest.Eventually(t, 20*time.Second, "the other nodes mark it as failed", func() bool {
		return strings.Contains(c.Nodes[0].Do(t.Context(), "CLUSTER", "NODES").String(), "fail ") && strings.Contains(c.Nodes[1].Do(t.Context(), "CLUSTER", "NODES").String(), "fail ")
	})
	url := "redis://" + c.Nodes[0].Addr()

	status, out, stderr := runCLI(t, url, "show", name)
	want(t, "show", status, cli.ExitOK, out, name+"  held\n", id+":1000000000000017")
	want(t, "show", status, cli.ExitOK, stderr, "part of the cluster is unavailable")
	status, _, stderr = runCLI(t, url, "wait", lost, "--timeout", "2s")
	want(t, "wait for a lock on the dead node", status, cli.ExitUnavailable, stderr, "no reply from Redis")
	status, _, stderr = runCLI(t, url, "unlock", name, "--owner", id+":1000000000000017")
	want(t, "unlock", status, cli.ExitOK, stderr, name+" was released")
	if dead.Running() {
		return // each request to a paused node takes seconds
	}
	status, _, stderr = runCLI(t, url, "show", lost)
	want(t, "show of a lock on the dead node", status, cli.ExitUnavailable, stderr, lost)
	status, out, stderr = runCLI(t, url, "show", lost, other)
	want(t, "show of two", status, cli.ExitUnavailable, out, other+"  held\n")
	want(t, "show of two", status, cli.ExitUnavailable, stderr, lost)
	status, out, stderr = runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitUnavailable, out, other)
	want(t, "ls", status, cli.ExitUnavailable, stderr, "the list is incomplete: part of the cluster is unavailable")
	status, out, stderr = runCLI(t, url, "deadlocks")
	want(t, "deadlocks", status, cli.ExitUnavailable, out, "holds  "+stuck)
	want(t, "deadlocks", status, cli.ExitUnavailable, stderr, "deadlocks may be missing: part of the cluster is unavailable")
	status, out, _ = runCLI(t, url, "deadlocks", stuck)
	want(t, "deadlocks on live nodes", status, cli.ExitDeadlock, out, "holds  "+stuck)
	status, out, _ = runCLI(t, url, "deadlocks", lost, "--json")
	want(t, "deadlocks of a lock on the dead node", status, cli.ExitUnavailable, out, "[]")
	status, _, stderr = runCLI(t, url, "unlock", lost, "--owner", id+":1000000000000017")
	want(t, "unlock of a lock on the dead node", status, cli.ExitUnavailable, stderr, lost)
	status, _, stderr = runCLI(t, url, "show", name)
	want(t, "show of the free lock", status, cli.ExitFree, stderr)
	for range 5 { // go-redis picks the first node at random
		status, _, stderr = runCLI(t, "redis://"+strings.Join(c.Addrs(), ","), "show", other)
		want(t, "show with all nodes in the URL", status, cli.ExitOK, stderr)
	}
}

// A URL with several hosts selects a cluster client, so ls works on a cluster and fails
// on a server that is not one.
func TestSeveralHostsAreACluster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	lock(t, newClient(t, c.Client(t), "billing-7").RLock("orders"))
	status, out, stderr := runCLI(t, "redis://"+strings.Join(c.Addrs(), ","), "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr, "orders")
	alone := redistest.Start(t).Addr()
	status, out, stderr = runCLI(t, "redis://"+alone+","+alone, "ls")
	want(t, "ls of a server that is not a cluster", status, cli.ExitUnavailable, out+stderr, "cluster support disabled")
}
