package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func mustDo(t *testing.T, s *redistest.Server, command string) {
	t.Helper()
	var words []any // as go-redis requires
	for word := range strings.FieldsSeq(command) {
		words = append(words, word)
	}
	if err := s.Do(t.Context(), words...).Err(); err != nil {
		t.Fatalf("%s: %v", command, err)
	}
}

var (
	advisedLease = regexp.MustCompile(`(?m)^  --lease (\S+)`)
	advisedDelay = regexp.MustCompile(`(?m)^  .*--recovery-delay (\S+)`)
)

// wantNewToAccept passes the lease that check has printed to New, with each printed delay.
func wantNewToAccept(t *testing.T, s *redistest.Server, advice string) {
	t.Helper()
	duration := func(match []string) time.Duration {
		if match == nil {
			t.Fatalf("got\n%s\nwant a lease in it", advice)
		}
		d, err := time.ParseDuration(match[1])
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	lease := duration(advisedLease.FindStringSubmatch(advice))
	for _, delay := range advisedDelay.FindAllStringSubmatch(advice, -1) {
		newClient(t, s.Client(t), "a", holdfast.WithWatchdogTimeout(lease), holdfast.WithRecoveryDelay(duration(delay)))
	}
}

func TestCheckRecommendsALeaseForSentinel(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, 0)
	url := strings.Join(s.Addrs(), ",") + "?master_name=" + s.Name
	set := func(ms string) {
		for _, sentinel := range s.Sentinels {
			mustDo(t, sentinel, "SENTINEL SET "+s.Name+" down-after-milliseconds "+ms)
		}
	}
	for _, c := range []struct {
		ms, flags, needed, pair string
		tooShort                bool
	}{
		{"5000", "", "25s", "30s", false},
		{"6667", "", "31s", "31s", false},
		{"30000", "", "1m40s", "1m40s", false},
		{"86400000", "", "72h0m10s", "72h0m10s", false},
		{"30000", "--recovery-delay 30s", "1m40s", "1m40s --recovery-delay 1m40s", true},
		{"30000", "--recovery-delay 100s", "1m40s", "1m40s --recovery-delay 1m40s", false},
		{"30000", "--recovery-delay 5m", "1m40s", "1m40s --recovery-delay 5m0s", false},
		{"2000", "--recovery-delay 20s", "16s", "20s --recovery-delay 20s", false},
		{"2000", "--recovery-delay 5s", "16s", "16s --recovery-delay 16s", true},
	} {
		set(c.ms)
		status, out, stderr := runLine(t, url, "check "+c.flags)
		want(t, c.ms+" "+c.flags, status, cli.ExitOK, stderr,
			"down-after-milliseconds is "+c.ms+".", "at least "+c.needed, "  --lease "+c.pair+"\n")
		if got := strings.Contains(stderr, "too short"); got != c.tooShort || out != "" {
			t.Errorf("%v: got %q and\n%s\nwant no stdout, and too short: %v", c, out, stderr, c.tooShort)
		}
		if _, advice, _ := strings.Cut(stderr, "\n\n"); strings.Contains(advice, "recovery delay") {
			t.Errorf("%v: got\n%s\nwant advice that a script cannot mistake for the delay's warning", c, advice)
		}
		wantNewToAccept(t, s.Nodes[0], stderr)
	}

	// New rejects the lease for the first, and the second overflows a time.Duration.
	for _, ms := range []string{"105120000000", "9223372036854775807"} {
		set(ms)
		status, _, stderr := runLine(t, url, "check")
		want(t, ms, status, cli.ExitOK, stderr, "down-after-milliseconds is "+ms+".", "No lease", "  --recovery-delay 30s\n")
	}

	// The sentinels have their own user, which needs no more than go-redis does.
	first := s.Sentinels[0]
	mustDo(t, first, "ACL SETUSER all on >x &* +@all")
	mustDo(t, first, "ACL SETUSER few on >x &* +@connection +subscribe +sentinel|get-master-addr-by-name +sentinel|sentinels")
	set("5000")
	for user, parts := range map[string][]string{
		"all": {"down-after-milliseconds is 5000.", "  --recovery-delay 30s\n"},
		"few": {"Cannot read the failover time", "refused SENTINEL MASTER", "default of 30000", "  --lease 1m40s\n", "  --recovery-delay 1m40s\n"},
	} {
		status, _, stderr := runLine(t, user+":x@"+first.Addr()+"?master_name="+s.Name, "check")
		want(t, user, status, cli.ExitOK, stderr, append(parts, "no problems found")...)
	}
}

func TestCheckRecommendsALeaseForACluster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 1, 1, "--cluster-node-timeout", "15000")
	master := c.Nodes[0]
	redistest.Eventually(t, redistest.HangTimeout, "the slot map lists the replica", func() bool {
		master.Do(t.Context(), "INCR", "probe") // it omits replicas that have received nothing
		return strings.Count(master.Do(t.Context(), "CLUSTER", "SLOTS").String(), "127.0.0.1") == 2
	})
	status, _, stderr := runLine(t, master.Addr(), "check")
	want(t, "the default", status, cli.ExitOK, stderr, "cluster-node-timeout is 15000.", "  --lease 55s\n", "  --recovery-delay 55s\n")
	wantNewToAccept(t, master, stderr)

	mustDo(t, master, "CONFIG SET cluster-node-timeout 5000")
	status, _, stderr = runLine(t, master.Addr(), "check")
	want(t, "nodes that disagree", status, cli.ExitOK, stderr, "cluster-node-timeout is 5000 to 15000", "  --lease 55s\n")

	for _, node := range c.Nodes {
		mustDo(t, node, "ACL SETUSER locker on >x ~* &* +@all -config")
	}
	status, _, stderr = runLine(t, "locker:x@"+master.Addr(), "check")
	want(t, "without CONFIG", status, cli.ExitOK, stderr, "no problems found\n\nFound ", "  --recovery-delay 55s\n",
		"Cannot read the failover time", "refused CONFIG GET", "default of 15000", "  --lease 55s\n")
	wantNewToAccept(t, master, stderr)
	if log, err := c.Nodes[1].Do(t.Context(), "ACL", "LOG").Slice(); err != nil || len(log) > 0 {
		t.Errorf("the replica's ACL LOG: got %v, %v, want no entries", log, err)
	}

	// The given delay may suit the real setting, so check must not call it too short.
	status, _, stderr = runLine(t, "locker:x@"+master.Addr(), "check --recovery-delay 30s")
	want(t, "a delay without CONFIG", status, cli.ExitOK, stderr, "Cannot read the failover time", "  --lease 55s --recovery-delay 55s\n")
	if strings.Contains(stderr, "is too short") {
		t.Errorf("a delay without CONFIG: got\n%s\nwant no verdict on the delay", stderr)
	}
}

// A managed service hides its failovers behind one address.
func TestCheckCannotReadTheFailoverTimeOfAPlainMaster(t *testing.T) {
	t.Parallel()
	master := redistest.StartSentinel(t, 1).Nodes[0]
	status, _, stderr := runLine(t, master.Addr(), "check")
	want(t, "with a replica", status, cli.ExitOK, stderr, "Cannot read the failover time")
	if _, _, stderr = runLine(t, redistest.Start(t).Addr(), "check"); strings.Contains(stderr, "failover time") {
		t.Errorf("without a replica: got\n%s\nwant nothing about the failover time", stderr)
	}
}
