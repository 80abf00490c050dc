package main

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	miniserver "github.com/alicebob/miniredis/v2/server"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func wantNoPassword(t *testing.T, action, text string) {
	t.Helper()
	if strings.Contains(text, "s3c") || strings.Contains(text, "r3t") {
		t.Errorf("%s: got %q, want no part of the password", action, text)
	}
}

// Messages quote arguments, and a URL can end up in the place of any of them.
func TestAMisplacedURLShowsNoPassword(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for _, line := range []string{
		"URL ls", "me:s3cr3t@HOST ls", "ls ---redis=URL", "ls --cluster=URL", "ls -o URL", "ls --kind URL",
		"ls --timeout --redis=URL", "ls --prefix --redis=URL", "show URL", "resize a --add URL",
		"run a --quorum URL,URL -- true", "run a --quorum me:s3cr3t@HOST -- true", "run a -E URL -- true", "run a -- URL",
		"check redis://HOST?master_name=m&password=s3c@r3t",
	} {
		args := strings.Fields(strings.NewReplacer("URL", `redis://:s3c"r3t@`+s.Addr(), "HOST", s.Addr()).Replace(line))
		p := startWithEnv(t, []string{"REDIS_URL=" + s.Addr()}, args...)
		p.Status(redistest.HangTimeout)
		if p.Stderr.Len() == 0 {
			t.Errorf("%s: got no message, want one", line)
		}
		wantNoPassword(t, line, p.Output()+p.Stderr.String())
	}
}

// Redis quotes the arguments of a command that it does not know, such as a renamed AUTH.
func TestAPasswordThatTheServerQuotesIsNotShown(t *testing.T) {
	t.Parallel()
	m := miniredis.RunT(t)
	m.Server().SetPreHook(func(peer *miniserver.Peer, command string, args ...string) bool {
		peer.WriteError("ERR unknown command '" + command + "', with args beginning with: '" + strings.Join(args, "' '") + "' ")
		return true
	})
	status, _, stderr := runCLI(t, "redis://:s3cr3t@"+m.Addr(), "ls")
	want(t, "ls", status, cli.ExitUnavailable, stderr, "unknown command")
	wantNoPassword(t, "ls", stderr)
}
