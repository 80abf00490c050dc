package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// addLocker creates the user of docs/security.md, with the advisory queue, and returns
// its credentials for a URL. Its keys have the prefix "shop:".
func addLocker(t *testing.T, nodes []*redistest.Server, cluster bool) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	rules := regexp.MustCompile(`(?m)^ACL SETUSER locker reset .*$`).FindAllString(string(text), -1)
	rule := rules[0]
	if cluster {
		rule = rules[1]
	}
	for _, node := range nodes {
		mustDo(t, node, rule)
		mustDo(t, node, regexp.MustCompile(`(?m)^ACL SETUSER locker \+time \+zadd .*$`).FindString(string(text)))
	}
	return "locker:CHANGE-ME"
}

// breakReplication gives the replica credentials that its master rejects.
func breakReplication(t *testing.T, replica *redistest.Server) {
	t.Helper()
	mustDo(t, replica, "CONFIG SET masteruser nobody")
	mustDo(t, replica, "CONFIG SET masterauth wrong")
	mustDo(t, replica, "CLIENT KILL TYPE master")
}

// wantReplicaWarning runs check, which must succeed with exactly one warning that contains
// text, or with none if text is empty.
func wantReplicaWarning(t *testing.T, scenario, url, text string) {
	t.Helper()
	summary := "locks work, with 1 warning\n"
	if text == "" {
		summary = "no problems found\n"
	}
	status, out, stderr := runLine(t, url, "check --prefix shop:")
	want(t, scenario, status, cli.ExitOK, stderr, text, summary)
	if out != "" || strings.Contains(stderr, "NOPERM") {
		t.Errorf("%s: got %q and\n%s\nwant no stdout and no refusal", scenario, out, stderr)
	}
}

func TestCheckNamesABrokenReplicaBehindSentinel(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, 2)
	login := addLocker(t, s.Nodes, false)
	user, password, _ := strings.Cut(login, ":")
	query := "?master_name=" + s.Name + "&username=" + user + "&password=" + password
	url, broken := strings.Join(s.Addrs(), ",")+query, s.Nodes[2]
	await := func(field, value string) {
		for _, addr := range s.Addrs() {
			sentinel := redis.NewSentinelClient(&redis.Options{Addr: addr})
			defer sentinel.Close()
			redistest.Eventually(t, redistest.HangTimeout, "the sentinel reports "+value, func() bool {
				for _, replica := range sentinel.Replicas(t.Context(), s.Name).Val() {
					if replica["name"] == broken.Addr() {
						return strings.Contains(replica[field], value)
					}
				}
				return false
			})
		}
	}
	wantReplicaWarning(t, "healthy", url, "")

	breakReplication(t, broken)
	await("master-link-status", "err")
	warning := "replica " + broken.Addr() + " is not replicating"
	wantReplicaWarning(t, "a wrong password", url, warning)

	status, _, stderr := runLine(t, strings.Join(s.Addrs(), ",")+"?master_name="+s.Name, "check --replica-acks 2")
	want(t, "a check that fails", status, cli.ExitFailure, stderr, warning)

	first := s.Sentinels[0]
	mustDo(t, first, "ACL SETUSER few on >x &* +@connection +subscribe +sentinel|get-master-addr-by-name +sentinel|sentinels")
	wantReplicaWarning(t, "without SENTINEL REPLICAS", "few:x@"+first.Addr()+query, "")

	broken.Kill()
	await("flags", "s_down")
	wantReplicaWarning(t, "a dead replica", url, "the sentinels cannot reach replica "+broken.Addr())
}

func TestCheckNamesABrokenReplicaOfACluster(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "the documented ACL needs sharded channels")
	c := redistest.StartCluster(t, 2, 1, "--cluster-node-timeout", "15000")
	master := c.Nodes[0]
	broken := c.ReplicasOf(master)[0]
	locker := addLocker(t, c.Nodes, true) + "@" + master.Addr()
	for _, node := range c.Nodes {
		redistest.Eventually(t, redistest.HangTimeout, "the slot map lists the replica", func() bool {
			master.Do(t.Context(), "FLUSHALL") // it omits replicas that have received nothing
			return strings.Contains(node.Do(t.Context(), "CLUSTER", "SLOTS").String(), fmt.Sprint(" ", broken.Port, " "))
		})
	}
	wantReplicaWarning(t, "healthy", master.Addr(), "")
	wantReplicaWarning(t, "healthy, with the documented ACL", locker, "")

	breakReplication(t, broken)
	warning := "replica " + broken.Addr() + " is not replicating"
	wantReplicaWarning(t, "a wrong password", master.Addr(), warning)
	wantReplicaWarning(t, "a wrong password, with the documented ACL", locker, warning)

	// After a restart, the replica has received nothing.
	if err := broken.Restart("--masteruser", "nobody", "--masterauth", "wrong"); err != nil {
		t.Fatal(err)
	}
	wantReplicaWarning(t, "after a restart", master.Addr(), warning)
	broken.Kill()
	wantReplicaWarning(t, "a dead replica", master.Addr(), warning)

	for _, node := range c.Nodes[:2] {
		mustDo(t, node, "ACL SETUSER blind on >x ~* &* +@all -info")
	}
	status, _, stderr := runLine(t, "blind:x@"+master.Addr(), "check --cluster")
	if status != cli.ExitOK || strings.Contains(stderr, "not replicating") {
		t.Errorf("without INFO: got status %d and\n%s\nwant success, and no claim about a replica", status, stderr)
	}
}

// A sentinel's view can be ten seconds old, and starts with a link that is down.
func TestCheckIgnoresOutdatedReportsOfSentinels(t *testing.T) {
	const addr = "10.0.0.2:6379"
	view := func(flags, link, runID string) map[string]string {
		return map[string]string{"ip": "10.0.0.2", "port": "6379", "flags": flags, "master-link-status": link, "runid": runID}
	}
	up, unlinked, down := view("slave", "ok", "a"), view("slave", "err", "a"), view("s_down,slave", "ok", "a")
	for name, c := range map[string]struct {
		views    []map[string]string
		online   []string
		warnings int
	}{
		"all agree":                {[]map[string]string{unlinked, unlinked}, nil, 1},
		"the master knows better":  {[]map[string]string{unlinked}, []string{addr}, 0},
		"one sentinel is outdated": {[]map[string]string{unlinked, up}, nil, 0},
		"one sentinel is cut off":  {[]map[string]string{up, down}, nil, 0},
		"all are cut off":          {[]map[string]string{down, down}, []string{addr}, 1},
		"not contacted yet":        {[]map[string]string{view("slave,disconnected", "err", "")}, nil, 0},
		"not marked as down yet":   {[]map[string]string{down, view("slave,disconnected", "ok", "a")}, nil, 1},
	} {
		if got := sentinelWarnings(c.views, c.online); len(got) != c.warnings {
			t.Errorf("%s: got %q, want %d warnings", name, got, c.warnings)
		}
	}
}

// Behind NAT, a master and the cluster know a replica under different addresses.
func TestCheckBlamesNoReplicaForItsAddress(t *testing.T) {
	const nodes = "m 10.0.0.1:6379@16379 myself,master - 0 0 1 connected 0-100\n" +
		"a 10.0.0.2:6379@16379,host-a slave m 0 0 1 connected\n" +
		"b ::1:6379@16379 slave m 0 0 1 connected\n" +
		"c 10.0.0.4:6379@16379 slave other 0 0 2 connected\n"
	for online, text := range map[string]string{
		"10.0.0.2:6379 [::1]:6379":        "",
		"172.16.0.2:6379 172.16.0.3:6379": "",
		"10.0.0.2:6379":                   "replica [::1]:6379 is not replicating",
		"172.16.0.2:6379":                 "the master replicates to only 1 of the replicas 10.0.0.2:6379, [::1]:6379",
	} {
		got := strings.Join(shardWarnings(nodes, strings.Fields(online)), "\n")
		if (got == "") != (text == "") || !strings.HasPrefix(got, text) {
			t.Errorf("with %s online: got %q, want %q", online, got, text)
		}
	}
}
