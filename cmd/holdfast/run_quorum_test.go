//go:build unix

package main

import (
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A mistake is only a warning if a majority of the lines can still grant the lock.
func TestMistakesInAQuorumFileAreNamed(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 2, 0).Addrs()
	s := redistest.Start(t)
	a, alias := s.Addr(), distant(t, s, 0)
	b, other := redistest.Start(t).Addr(), redistest.StartClusterNode(t).Addr()
	for _, c := range []struct {
		name, flags string
		lines       []string
		status      int
		message     string
	}{
		{"one cluster", "", nodes, cli.ExitUsage, "nodes of the same cluster"},
		{"one cluster with --cluster", "--cluster", nodes, cli.ExitUsage, "nodes of the same cluster"},
		{"one cluster among others", "", []string{nodes[0], nodes[1], a}, cli.ExitOK, "nodes of the same cluster"},
		{"independent clusters", "", []string{nodes[0], other}, cli.ExitOK, ""},
		{"one server under two names", "", []string{a, alias}, cli.ExitBusy, "the same server"},
		{"two databases", "", []string{a, alias + "/1"}, cli.ExitOK, ""},
		{"commas", "", []string{a + "," + b}, cli.ExitUnavailable, "on its own line"},
		{"commas between URLs", "", []string{"redis://" + a + ",redis://" + b}, cli.ExitUsage, "one URL per line"},
	} {
		t.Run(c.name, func(t *testing.T) {
			args := []string{"run", c.name, "--no-wait", "--quorum", quorumFile(t, strings.Join(c.lines, "\n"))}
			p := clitest.Start(t, append(args, strings.Fields(c.flags+" -- true")...)...)
			status := p.Status(redistest.HangTimeout)
			stderr := p.Stderr.String()
			want(t, "run", status, c.status, stderr, c.message)
			if c.message == "" && stderr != "" || strings.Contains(stderr, "--quorum") {
				t.Errorf("got %q, want no further advice", stderr)
			}
		})
	}
}

func TestRunNamesAnOverlongLineOfTheQuorumFile(t *testing.T) {
	t.Parallel()
	file := quorumFile(t, "# servers\n\nredis://:"+strings.Repeat("secret", 12_000)+"@localhost:1\n")
	p := clitest.Start(t, "run", "orders", "--quorum", file, "--", "true")
	status := p.Status(redistest.HangTimeout)
	stderr := p.Stderr.String()
	want(t, "run", status, cli.ExitUsage, stderr, "line 3 of "+file+" is too long")
	if strings.Contains(stderr, "secret") {
		t.Errorf("got %.200q, want no password", stderr)
	}
}
