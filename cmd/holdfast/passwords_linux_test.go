package main

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The job prints the command line of run, and the argument that it got itself.
func TestTheProcessListShowsNoPassword(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "me", "on", ">s3cr3t", "~*", "&*", "+@all")
	sentinel := redistest.StartSentinel(t, 1)
	if err := sentinel.Client(t).Do(t.Context(), "ACL", "SETUSER", "me", "on", ">s3cr3t", "~*", "&*", "+@all").Err(); err != nil {
		t.Fatal(err)
	}
	url := "redis://me:s3cr3t@" + s.Addr()
	for _, flags := range []string{
		"--redis " + url, "--redis=" + url, "--redis me:s3cr3t@" + s.Addr(), "--redis=me:s3cr3t@" + s.Addr(),
		"--redis " + sentinel.Addrs()[0] + "?username=me&password=s3cr3t&master_name=" + sentinel.Name,
	} {
		args := append(strings.Fields("run a "+flags), "--", "sh", "-c", `cat /proc/$PPID/cmdline; echo "$0" >&2`, url)
		p := clitest.Start(t, args...)
		want(t, flags, p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String(), url)
		p.WantIn(flags, p.Output(), os.Args[0]+"\x00run\x00a\x00--redis", "127.0.0.1:")
		wantNoPassword(t, flags, p.Output())
	}
}
