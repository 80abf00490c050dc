package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	miniserver "github.com/alicebob/miniredis/v2/server"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func quorumFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "servers")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// The mock is a cluster node that accepts SELECT, like Valkey with cluster-databases. Any
// database but 0 is a usage error, also in a quorum file.
func TestADatabaseOfADetectedClusterIsRefused(t *testing.T) {
	t.Parallel()
	m := miniredis.RunT(t)
	m.Server().SetPreHook(func(peer *miniserver.Peer, command string, _ ...string) bool {
		if command == "INFO" {
			peer.WriteBulk("cluster_enabled:1\r\n")
		}
		return command == "INFO"
	})
	url := "redis://" + m.Addr()
	for _, args := range [][]string{
		{"show", "a"}, {"wait", "a", "--cluster"}, {"run", "a", "--", "true"},
		{"run", "a", "--quorum", quorumFile(t, url+"/3"), "--", "true"},
	} {
		status, _, stderr := runCLI(t, url+"/3", args...)
		want(t, fmt.Sprint(args), status, cli.ExitUsage, stderr, "database 0")
	}
	status, _, stderr := runCLI(t, url+"/0?db=0", "wait", "a")
	want(t, "database 0", status, cli.ExitOK, stderr)
}

// The port is that of the test's server, so a URL that meant localhost would succeed.
func TestAURLWithoutAHostIsRefusedWhereverItIsGiven(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + strings.TrimPrefix(s.Addr(), "127.0.0.1")
	for name, p := range map[string]*clitest.Program{
		"flag":        clitest.Start(t, "run", "a", "--redis", url, "--", "true"),
		"environment": startWithEnv(t, []string{"REDIS_URL=" + url}, "ls"),
		"quorum file": clitest.Start(t, "run", "a", "--quorum", quorumFile(t, url), "--", "true"),
	} {
		want(t, name, p.Status(redistest.HangTimeout), cli.ExitUsage, p.Stderr.String(), "needs a host")
	}
	status, _, stderr := runCLI(t, s.Addr(), "run", "a", "redis:://"+s.Addr(), "--", "true")
	want(t, "without --redis", status, cli.ExitUsage, stderr, "is a Redis URL")
}

// The CLI warns if --quorum overrides --redis. The quorum file may have a byte order mark,
// comments and CRLF line endings.
func TestAnIgnoredServerIsReported(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := quorumFile(t, fmt.Sprintf("\ufeff%s  # eu-1\r\n%s\r\n%s", s.Addr(), redistest.Start(t).Addr(), redistest.Start(t).Addr()))
	status, _, stderr := runCLI(t, s.Addr()+"/3", "run", "a", "--quorum", file, "--", "true")
	want(t, "--quorum", status, cli.ExitOK, stderr, "--redis is ignored")
}

// The URL's user and password are used wherever they are required. The password parameter
// sets a different one for the master. If the master rejects the login, the error
// suggests that parameter, and does not contain the password.
func TestURLCredentialsApplyToSentinelsAndTheMaster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, sentinel, master string // user:password that each requires
		userinfo, query        string
		status                 int
	}{
		{"shared password", "default:s3cret", "default:s3cret", ":s3cret", "", cli.ExitOK},
		{"shared user", "me:s3cret", "me:s3cret", "me:s3cret", "", cli.ExitOK},
		{"sentinel only", "me:s3cret", "", "me:s3cret", "", cli.ExitOK},
		{"master only", "", "me:s3cret", "me:s3cret", "", cli.ExitOK},
		{"separate", "me:s3cret", "default:other", "me:s3cret", "&password=other", cli.ExitOK},
		{"wrong", "me:s3cret", "default:other", "me:s3cret", "", cli.ExitUnavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			master, sentinel := redistest.Start(t), miniredis.RunT(t)
			if user, password, ok := strings.Cut(c.master, ":"); ok {
				master.Do(t.Context(), "ACL", "SETUSER", user, "on", ">"+password, "~*", "&*", "+@all")
				if user != "default" {
					master.Do(t.Context(), "ACL", "SETUSER", "default", "off")
				}
			}
			sentinel.Server().SetPreHook(mockSentinel(master, c.sentinel))
			url := "redis://" + c.userinfo + "@" + sentinel.Addr() + "?master_name=m" + c.query
			status, _, stderr := runCLI(t, url, "run", "a", "--", "true")
			want(t, "run", status, c.status, stderr)
			if strings.Contains(stderr, "s3cret") || status != cli.ExitOK && !strings.Contains(stderr, "&password=") {
				t.Errorf("got %q, want advice and no password", stderr)
			}
		})
	}
}

// mockSentinel announces a master to clients that log in with "user:password", or without
// credentials if that is empty.
func mockSentinel(master *redistest.Server, credentials string) miniserver.Hook {
	return func(peer *miniserver.Peer, command string, args ...string) bool {
		switch {
		case command == "AUTH" && strings.Join(args, ":") == strings.TrimPrefix(credentials, "default:"):
			peer.Ctx = true
			peer.WriteOK()
		case command == "AUTH":
			peer.WriteError("WRONGPASS invalid username-password pair")
		case credentials != "" && peer.Ctx == nil:
			peer.WriteError("NOAUTH Authentication required.")
		case command == "SENTINEL" && args[0] == "get-master-addr-by-name":
			peer.WriteStrings(strings.Split(master.Addr(), ":"))
		default:
			peer.WriteError("ERR unknown command")
		}
		return true
	}
}

// show finds a lock through REDIS_URL, and through a rediss:// URL in --redis. show and
// unlock apply --prefix.
func TestTheServerIsSelectedByEnvironmentOrTLSURL(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := newClient(t, s.Client(t), "billing-7", holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	hold := lock(t, client.FairLock("orders:42"))
	for name, args := range map[string][]string{
		"in the environment": {"show", "orders:42", "--prefix", "shop:"}, "over TLS": {"show", "orders:42", "--prefix", "shop:", "--redis", startTLSProxy(t, s.Addr())},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
		cmd.Env = append(os.Environ(), clitest.AsCommand+"=url", "REDIS_URL=redis://"+s.Addr())
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "orders:42  held\n") || !strings.Contains(string(out), hold.Owner()) {
			t.Errorf("%s: got %v\n%s", name, err, out)
		}
	}
	status, _, stderr := runCLI(t, "redis://"+s.Addr(), "unlock", "orders:42", "--prefix", "shop:", "--owner", hold.Owner())
	want(t, "unlock", status, cli.ExitOK, stderr, "was released")
}

// startTLSProxy starts a TLS proxy for a server and returns its URL.
func startTLSProxy(t *testing.T, addr string) (url string) {
	web := httptest.NewTLSServer(nil) // has a certificate
	t.Cleanup(web.Close)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	var tasks sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); tasks.Wait() })
	tasks.Go(func() { // ends with the listener
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", addr)
			if err != nil {
				t.Error(err)
				return
			}
			tasks.Go(func() { _, _ = io.Copy(to, from); _ = to.Close() })
			tasks.Go(func() { _, _ = io.Copy(from, to); _ = from.Close() })
		}
	})
	return "rediss://" + l.Addr().String() + "?skip_verify=true"
}

// The exit status is ExitUnavailable, and the message has the URL without its password.
func TestTheLockCommandsReportAnUnreachableServer(t *testing.T) {
	t.Parallel()
	dead := redistest.Start(t)
	dead.Kill()
	for _, args := range [][]string{{"ls"}, {"show", "a"}, {"unlock", "a", "--yes"}, {"wait", "a"}, {"check"}, {"run", "a", "--", "true"}} {
		status, _, stderr := runCLI(t, "redis://:s3cret@"+dead.Addr(), args...)
		want(t, fmt.Sprint(args), status, cli.ExitUnavailable, stderr, "cannot use Redis at redis://***@"+dead.Addr())
	}
}

// A secret that is mounted as a file ends with a newline.
func TestWhiteSpaceAroundTheURLIsIgnored(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "ls")
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=url", "REDIS_URL= redis://"+s.Addr()+"\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("got %v\n%s", err, out)
	}
}

// A quorum that lists one server several times would wait for itself.
func TestAQuorumWithADuplicateServerIsRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	file := filepath.Join(t.TempDir(), "servers")
	for _, text := range []string{strings.Repeat(url+"\n", 3), url + "/0\n" + url + "/1\n" + strings.Replace(url, "//", "//:s3cret@", 1)} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p := clitest.Start(t, "run", "orders", "--quorum", file, "--", "true")
		want(t, text, p.Status(20*time.Second), cli.ExitUsage, p.Stderr.String(), "lists the same server twice", s.Addr())
	}
}

// Neither a repeated --redis nor a list of hosts selects the servers of a quorum lock.
func TestSeveralServersGetAQuorumHint(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	seedLock(t, b, "orders")
	status, _, stderr := runCLI(t, "redis://:secret@"+a.Addr(), "show", "orders", "--redis", b.Addr())
	want(t, "two flags", status, cli.ExitOK, stderr, "--redis is repeated", b.Addr(), "--quorum")
	if strings.Contains(stderr, "secret") {
		t.Errorf("got %q, want no password", stderr)
	}
	if _, _, stderr = runCLI(t, b.Addr(), "show", "orders", "--redis", b.Addr()); stderr != "" {
		t.Errorf("the same address twice: got %q, want no warning", stderr)
	}
	status, _, stderr = runCLI(t, a.Addr()+","+b.Addr(), "show", "orders")
	want(t, "a list", status, cli.ExitUnavailable, stderr, "cluster support disabled", "--quorum")
}
