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

// on finds a name whose key is on that node of the cluster.
func on(t *testing.T, rdb *redis.ClusterClient, node *redistest.Server, begins, ends string) string {
	t.Helper()
	for i := range 1000 {
		name := fmt.Sprint(begins, i)
		if master, err := rdb.MasterForKey(t.Context(), name+ends); err != nil {
			t.Fatal(err)
		} else if master.Options().Addr == node.Addr() {
			return name
		}
	}
	t.Fatal("no such name")
	return ""
}

// Where a part of a cluster is down or silent, the rest is told and freed, and what is missing is said.
func TestAPartOfAClusterIsDown(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for how, end := range map[string]func(*redistest.Server){"down": (*redistest.Server).Kill, "silent": func(s *redistest.Server) { _ = s.Pause() }} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			withoutAPart(t, end)
		})
	}
}

func withoutAPart(t *testing.T, end func(*redistest.Server)) {
	c := redistest.StartCluster(t, 3, 0, "--cluster-require-full-coverage", "no")
	rdb := c.Client(t)
	dead := c.Nodes[2]
	// The lock is on a living node, and what its client tells of itself is on the dead one.
	name, lost := on(t, rdb, c.Nodes[0], "orders:", ""), on(t, rdb, dead, "orders:", "")
	other := on(t, rdb, c.Nodes[1], "stock:", "")
	id := strings.TrimPrefix(on(t, rdb, dead, "holdfast_client:billing-", ""), "holdfast_client:")
	for _, name := range []string{name, lost, other} {
		rdb.HSet(t.Context(), name, id+":17", 1)
		rdb.PExpire(t.Context(), name, 10*time.Minute)
	}
	end(dead)
	redistest.Eventually(t, 20*time.Second, "the others notice it", func() bool {
		return strings.Contains(c.Nodes[0].Do(t.Context(), "CLUSTER", "NODES").String(), "fail ") && strings.Contains(c.Nodes[1].Do(t.Context(), "CLUSTER", "NODES").String(), "fail ")
	})
	url := "redis://" + c.Nodes[0].Addr()

	status, out, said := asked(t, url, "show", name)
	want(t, "show", status, cli.ExitOK, out, name+"  held\n", id+":17")
	want(t, "show", status, cli.ExitOK, said, "part of the cluster is unavailable")
	status, _, said = asked(t, url, "wait", lost, "--timeout", "2s")
	want(t, "wait for a lock on the dead node", status, cli.ExitUnavailable, said, "no answer")
	status, _, said = asked(t, url, "unlock", name, "--owner", id+":17")
	want(t, "unlock", status, cli.ExitOK, said, name+" was freed")
	if dead.Running() {
		return // each question takes seconds
	}
	status, _, said = asked(t, url, "show", lost)
	want(t, "show of a lock on the dead node", status, cli.ExitUnavailable, said, lost)
	status, out, said = asked(t, url, "show", lost, other)
	want(t, "show of two", status, cli.ExitUnavailable, out, other+"  held\n")
	want(t, "show of two", status, cli.ExitUnavailable, said, lost)
	status, out, said = asked(t, url, "ls")
	want(t, "ls", status, cli.ExitUnavailable, out, other)
	want(t, "ls", status, cli.ExitUnavailable, said, "locks are missing: part of the cluster is unavailable")
	status, _, said = asked(t, url, "unlock", lost, "--owner", id+":17")
	want(t, "unlock of a lock on the dead node", status, cli.ExitUnavailable, said, lost)
	status, _, said = asked(t, url, "show", name)
	want(t, "show of the free lock", status, cli.ExitFree, said)
	for range 5 { // whichever node is asked first
		status, _, said = asked(t, "redis://"+strings.Join(c.Addrs(), ","), "show", other)
		want(t, "show by way of all nodes", status, cli.ExitOK, said)
	}
}

// Several hosts are those of a cluster.
func TestSeveralHostsAreACluster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	lock(t, newClient(t, c.Client(t), "billing-7").RLock("orders"))
	status, out, said := asked(t, "redis://"+strings.Join(c.Addrs(), ","), "ls")
	want(t, "ls", status, cli.ExitOK, out+said, "orders")
	alone := redistest.Start(t).Addr()
	status, out, said = asked(t, "redis://"+alone+","+alone, "ls")
	want(t, "ls of a server that is no cluster", status, cli.ExitUnavailable, out+said, "cluster support disabled")
}
