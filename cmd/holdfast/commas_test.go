//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func wantToLock(t *testing.T, urls ...string) {
	t.Helper()
	for _, url := range urls {
		status, _, stderr := runLine(t, url, "run a --no-wait -- true")
		want(t, url, status, cli.ExitOK, stderr)
		if stderr != "" {
			t.Errorf("%s: got %q, want no message", url, stderr)
		}
	}
}

func TestAServerMayEndInAComma(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "s") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "s")
	a, b := redistest.Start(t, "--unixsocket", socket), redistest.Start(t)
	mustDo(t, a, "ACL SETUSER locker on >x, ~* &* +@all -info")
	wantToLock(t, a.Addr()+",", "redis://locker:x,@"+a.Addr()+",", socket+",")

	p := clitest.Start(t, "run", "b", "--no-wait", "--quorum", quorumFile(t, a.Addr()+",\n"+b.Addr()+"/1, # eu\n"), "--", "true")
	want(t, "a quorum file", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String())

	// The shell has split the list, so its rest would become a lock name.
	for _, rest := range []string{"," + b.Addr(), ", " + b.Addr(), ",b:7000/0", ",b:7000,c:7000", ",redis://:pw@b", ",?master_name=m"} {
		status, _, stderr := runLine(t, a.Addr(), "run "+rest+" c -- true")
		want(t, rest, status, cli.ExitUsage, stderr, "without spaces")
	}
	for _, name := range []string{",b", ",orders:42", ",a,b", ",2027-01-09"} {
		status, out, stderr := runLine(t, a.Addr(), "run "+name+" c -- printenv HOLDFAST_LOCK")
		want(t, name, status, cli.ExitOK, out+stderr, name+" c\n")
		status, _, stderr = runLine(t, a.Addr(), "ls "+name+"*")
		want(t, "ls "+name+"*", status, cli.ExitOK, stderr)
	}
}

// Without INFO, only the comma suggests a cluster.
func TestAClusterNodeMayEndInAComma(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	for _, node := range c.Nodes {
		mustDo(t, node, "ACL SETUSER locker on >x ~* &* +@all -info")
	}
	a, b := c.Nodes[0].Addr(), c.Nodes[1].Addr()
	wantToLock(t, a+",", a+" , "+b+",", "locker:x@"+a+",", "locker:x@"+b+",")

	// Only a cluster client has this parameter, so it needs no comma.
	wantToLock(t, a+",?max_redirects=5", a+"?max_redirects=5", "locker:x@"+a+"?max_redirects=5")
	status, _, stderr := runLine(t, redistest.Start(t).Addr()+"?max_redirects=5", "ls")
	want(t, "a single server", status, cli.ExitUnavailable, stderr, "a parameter that only a cluster accepts")
}

func TestASentinelURLMayEndInAComma(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, 0)
	a, b, master := s.Addrs()[0], s.Addrs()[1], "?master_name="+s.Name
	mustDo(t, s.Nodes[0], "ACL SETUSER locker on >x, ~* &* +@all")
	wantToLock(t, a+", "+b+","+master, a+master+",", a+master+"&username=locker&password=x,")

	other := redistest.Start(t)
	seedLock(t, other, "held")
	mustDo(t, s.Sentinels[0], "SENTINEL MONITOR "+s.Name+", 127.0.0.1 "+other.Addr()[len("127.0.0.1:"):]+" 1")
	status, out, stderr := runLine(t, a+master+",", "show held")
	want(t, "a master whose name ends in a comma", status, cli.ExitOK, out+stderr, "billing-7")
}
