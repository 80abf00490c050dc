package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// An empty value is mostly that of a variable which is not set. It is refused, and never stands for "anybody", "anything" or the default.
func TestEmptyValuesAreRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders"))
	for _, args := range [][]string{
		{"unlock", "orders", "--yes", "--owner", ""}, {"unlock", "orders", "--whoever", "--owner="}, {"unlock", "", "--whoever"}, {"unlock", "--whoever", "--", ""},
		{"wait", ""}, {"show", "stock", ""}, {"ls", ""}, {"ls", "-o", ""}, {"ls", "--redis", ""}, {"check", "--kind", ""}, {"demo", "--redis", ""},
		{"run", "stock", "--quorum", "", "--", "true"}, {"run", "stock", "", "--", "true"}, {"run", "", "--prefix", "shop:", "--", "true"},
	} {
		status, _, said := asked(t, url, args...)
		want(t, strings.Join(args, " "), status, exitUsage, said, "empty")
	}
	if s.Do(t.Context(), "EXISTS", "orders").Val() != int64(1) {
		t.Error("the lock was freed")
	}
	status, out, said := asked(t, url, "run", "stock", "--prefix", "", "--", "echo", "", "it ran")
	want(t, "what may be empty", status, exitOK, out+said, " it ran\n")
}

// A duration that is none is told with the flag and an example.
func TestDurationsAreExplained(t *testing.T) {
	for args, got := range map[string]string{
		"wait a --timeout 1,5": `--timeout "1,5"`, "ls --timeout 1mo": `--timeout "1mo"`, "show a --timeout -1": `--timeout "-1"`, "show a --timeout -1s": `--timeout "-1s"`,
		"run a --wait 1,5 -- true": `--wait "1,5"`, "run a --lease -1s -- true": `--lease "-1s"`, "run a --at-least 1mo -- true": `--at-least "1mo"`,
	} {
		flag, value, _ := strings.Cut(got, " ")
		status, _, said := asked(t, "redis://127.0.0.1:1", strings.Fields(args)...)
		want(t, args, status, exitUsage, said, flag+" is a duration such as 5s, 10m or 1h30m, and not negative: got "+value)
	}
}

// A secret that is mounted as a file ends with a newline.
func TestSpaceAroundAURL(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "ls")
	cmd.Env = append(os.Environ(), asCommand+"=url", "REDIS_URL= redis://"+s.Addr()+"\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("got %v\n%s", err, out)
	}
}

// Several hosts are those of a cluster.
func TestSeveralHostsAreACluster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	lock(t, newClient(t, c.Client(t), "billing-7").RLock("orders"))
	status, out, said := asked(t, "redis://"+strings.Join(c.Addrs(), ","), "ls")
	want(t, "ls", status, exitOK, out+said, "orders")
	alone := redistest.Start(t).Addr()
	status, out, said = asked(t, "redis://"+alone+","+alone, "ls")
	want(t, "ls of a server that is no cluster", status, exitUnavailable, out+said, "cluster support disabled")
}

// A quorum of one server, named three times, would wait for itself.
func TestAQuorumHasDifferentServers(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	url := "redis://" + s.Addr()
	file := filepath.Join(t.TempDir(), "servers")
	for _, text := range []string{strings.Repeat(url+"\n", 3), url + "/0\n" + url + "/1\n" + strings.Replace(url, "//", "//:s3cret@", 1)} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p := start(t, "run", "orders", "--quorum", file, "--", "true")
		want(t, text, p.status(20*time.Second), exitUsage, p.stderr.String(), "names one server twice", s.Addr())
	}
}
