//go:build unix

package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// awkwardPassword would need escapes in a URL.
const awkwardPassword = "s3cret /?#@:%+,&db=1"

func startWithAuth(t *testing.T, password string, args ...string) *clitest.Program {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), "REDISCLI_AUTH="+password)
	return clitest.StartCommand(t, clitest.OutputFile(t), cmd)
}

func startProtected(t *testing.T) *redistest.Server {
	t.Helper()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "app", "on", ">s3cret-app", "allkeys", "allchannels", "+@all")
	s.Do(t.Context(), "CONFIG", "SET", "requirepass", awkwardPassword)
	return s
}

// The variable works for the default user, a named user and Sentinel. After a failed
// login, the message names the password's source, or suggests the variable. The job
// inherits the variable, and no error message contains the password.
func TestREDISCLIAUTHIsUsedUnlessTheURLHasAPassword(t *testing.T) {
	t.Parallel()
	protected, open := startProtected(t), redistest.Start(t)
	sentinel := miniredis.RunT(t)
	sentinel.Server().SetPreHook(mockSentinel(protected, "default:"+awkwardPassword))
	openSentinel := miniredis.RunT(t)
	openSentinel.Server().SetPreHook(mockSentinel(protected, ""))
	addr := protected.Addr()
	for _, c := range []struct {
		name, url, password string
		status              int
		message             string
	}{
		{"default user", addr, awkwardPassword, cli.ExitOK, ""},
		{"named user", "redis://app@" + addr + "/2", "s3cret-app", cli.ExitOK, ""},
		{"empty password in the URL", "redis://app:@" + addr, "s3cret-app", cli.ExitOK, ""},
		{"Sentinel", sentinel.Addr() + "?master_name=m", awkwardPassword, cli.ExitOK, ""},
		{"only the master has a password", openSentinel.Addr() + "?master_name=m", awkwardPassword, cli.ExitOK, ""},
		{"the URL wins", "redis://app:s3cret-app@" + addr, "s3cret-wrong", cli.ExitOK, ""},
		{"a wrong URL also wins", "redis://:s3cret-wrong@" + addr, awkwardPassword, cli.ExitUnavailable, "in the URL"},
		{"wrong password", addr, "s3cret-wrong", cli.ExitUnavailable, "the password is from REDISCLI_AUTH"},
		{"wrong password of a user", "app@" + addr, "s3cret-wrong", cli.ExitUnavailable, "the password is from REDISCLI_AUTH"},
		{"no password", addr, "", cli.ExitUnavailable, "set REDISCLI_AUTH"},
		{"a user that an open server lacks", "redis://app@" + open.Addr(), "s3cret-app", cli.ExitOK, ""},
	} {
		p := startWithAuth(t, c.password, "run", "a", "--redis", c.url, "--wait", "1h", "--", "sh", "-c", `printf %s "$REDISCLI_AUTH"`)
		want(t, c.name, p.Status(redistest.HangTimeout), c.status, p.Stderr.String(), c.message)
		if strings.Contains(p.Stderr.String(), "s3cret") {
			t.Errorf("%s: got the password in %q", c.name, &p.Stderr)
		}
		if got := p.Output(); c.status == cli.ExitOK && got != c.password {
			t.Errorf("%s: got REDISCLI_AUTH=%q in the job, want it inherited", c.name, got)
		}
	}
}

// REDISCLI_AUTH may be meant for another server, so it is sent only if one is required.
func TestPasswordIsNotSentToAnOpenServer(t *testing.T) {
	t.Parallel()
	proxy := faultproxy.New(t, redistest.Start(t).Addr(), 1)
	proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if slices.Contains(c.Args, "s3cret") {
			t.Errorf("got the password in %s", c.Name)
		}
		return faultproxy.Pass
	})
	p := startWithAuth(t, "s3cret", "run", "a", "--redis", proxy.Addr(), "--", "true")
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String())
}

// A server that is down at startup cannot reply with NOAUTH, but gets the password later.
func TestQuorumMemberThatWasDownGetsThePassword(t *testing.T) {
	t.Parallel()
	free, busy, late := startProtected(t), redistest.Start(t), faultproxy.New(t, startProtected(t).Addr(), 1)
	seedLock(t, busy, "a")
	watched := faultproxy.New(t, busy.Addr(), 1)
	if err := late.Refuse(true); err != nil {
		t.Fatal(err)
	}
	p := startWithAuth(t, awkwardPassword, "run", "a", "--quorum", quorumFile(t, late.Addr()+"\n"+free.Addr()+"\n"+watched.Addr()), "--", "true")
	redistest.Eventually(t, redistest.HangTimeout, "run tries the lock", func() bool { return watched.Seen()["EVALSHA"] > 0 })
	if err := late.Refuse(false); err != nil {
		t.Fatal(err)
	}
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String())
}
