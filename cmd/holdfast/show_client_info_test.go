package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const publishedAt = "2026-01-02T15:04:05.000Z"

// show prints where a lock or permit was acquired, and in which trace.
func TestShowPrintsSitesAndTraces(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	const trace, span = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	soon := float64(time.Now().Add(time.Hour).UnixMilli())
	seedLock(t, s, "orders")
	rdb.MSet(ctx, "gpus", 0, "seats", 0)
	rdb.ZAdd(ctx, "holdfast_permits:{gpus}", redis.Z{Score: soon, Member: "billing-7:17/2"})
	rdb.ZAdd(ctx, "{seats}:timeout", redis.Z{Score: soon, Member: "0123456789abcdef"})
	entry := func(lock, owner, span string) string {
		return fmt.Sprintf(`{"lock":%q,"owner":%q,"since":%q,"site":"%[1]s/use.go:42","trace":%[4]q,"span":%q}`, lock, owner, publishedAt, trace, span)
	}
	rdb.HSet(ctx, "holdfast_client:billing-7", "at", publishedAt, "holds", "["+entry("orders", "billing-7:1000000000000001", span)+","+
		entry("gpus", "billing-7:17/2", "")+","+entry("seats", "30313233343536373839616263646566", span)+"]")

	status, out, stderr := runCLI(t, url, "show", "orders", "gpus", "seats")
	want(t, "show", status, cli.ExitOK, out+stderr,
		"  site     orders/use.go:42\n  trace    "+trace+", span "+span+"\n",
		"  site     gpus/use.go:42\n  trace    "+trace+" (not sampled)\n",
		"  site     seats/use.go:42\n  trace    "+trace+", span "+span+"\n")
	status, out, stderr = runCLI(t, url, "show", "orders", "gpus", "seats", "--json")
	want(t, "show", status, cli.ExitOK, out+stderr, `"site": "orders/use.go:42"`, `"site": "gpus/use.go:42"`, `"site": "seats/use.go:42"`,
		`"trace_id": "`+trace, `"span_id": "`+span)
}

// seedMalformedClients writes client keys that no client would. Each client holds the
// lock that is named after it, and it returns those names.
func seedMalformedClients(t *testing.T, rdb *redis.Client) (names []string) {
	const evil = "\x1b[2J\x1b]0;title\a\r\nFORGED\t\u009b\u202e\xff"
	ctx, long, huge := t.Context(), strings.Repeat("\x01", 1000), strings.Repeat("x", 3<<20)
	if !testing.Short() {
		huge = strings.Repeat("x", 30<<20)
	}
	quote := func(s string) string { text, _ := json.Marshal(s); return string(text) }
	list := func(lock, members string) string {
		return fmt.Sprintf(`[{"lock":%q,"owner":"%[1]s:1000000000000001","since":%q,%s}]`, lock, publishedAt, members)
	}
	describe := func(text string) []any { return []any{"name", text, "host", text, "program", text, "version", text} }
	const java = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac"
	for id, fields := range map[string][]any{
		"syntax": {"holds", `[{"lock":`, "waits", `{"a":1}`, "calls", strings.Repeat("[", 20_000), "at", evil},
		"nulls":  {"holds", `[null]`, "waits", `[{"lock":"nulls"}]`, "calls", `[null,{"holds":["nulls:1000000000000001"],"needs":[null,{"lock":"holdfast_client:string"}]}]`},
		"huge":   {"name", huge, "holds", list("huge", `"site":"`+huge+`"`), "calls", huge[:1<<20]},
		"negative": {
			"pid", -1, "ttl", -1, "seq", -1, "holds", list("negative", `"lease":-1,"waiters":-1`), "waits", list("negative", `"waiters":-1`),
		},
		"overflow": {
			"pid", "99999999999999999999", "ttl", "9223372036854775807", "holds", list("overflow", `"lease":9000000000000`),
			"waits", list("overflow", `"waiters":1e99`),
		},
		"ancient": {"holds", list("ancient", `"since":"0001-01-02T00:00:00Z"`), "waits", list("ancient", `"since":"1800-01-01T00:00:00Z"`)},
		"escapes": append(describe(evil), "holds", list("escapes", `"site":`+quote(evil)+`,"trace":`+quote(evil)), "waits", list("escapes", `"owner":`+quote(evil))),
		"long":    append(describe(long), "holds", list("long", `"site":`+quote(long)), "waits", list("long", `"owner":`+quote(huge[:1<<20]))),
		java:      {"waits", list("long", `"owner":`+quote(java+":"+long))},
	} {
		names = append(names, id)
		if err := rdb.HSet(ctx, "holdfast_client:"+id, append([]any{"host", "host-3", "at", publishedAt}, fields...)...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	rdb.Set(ctx, "holdfast_client:string", evil, 0)
	rdb.RPush(ctx, "holdfast_client:list", evil)
	rdb.HSet(ctx, "holdfast_client:"+evil+huge[:100_000], "at", publishedAt, "waits", list("long", `"waiters":1`))
	names = append(names, "string", "list")
	for _, name := range names {
		rdb.HSet(ctx, name, name+":1000000000000001", 1)
		rdb.Expire(ctx, name, time.Hour)
	}
	// The UUID parser accepts any two characters in place of braces.
	rdb.RPush(ctx, "redisson_lock_queue:{list}", "\x1b"+java+"\a", "\x1b"+java+"\a:1")
	seedCycle(t, rdb, "escapes", "escapes", `,"site":`+quote(evil)+`,"since":"1800-01-01T00:00:00Z"`)
	seedCycle(t, rdb, "long", "long", `,"site":`+quote(long))
	seedCycle(t, rdb, "name", evil, `,"site":`+quote(huge[:100_000]))
	// With a subscriber, show and top read all client keys.
	sub := rdb.Subscribe(ctx, "redisson_lock__channel:{long}")
	t.Cleanup(func() { _ = sub.Close() })
	if _, err := sub.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	return names
}

// wantHarmless checks that output is printable and short, and has no absurd numbers.
func wantHarmless(t *testing.T, action, text string, maxLine int) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		unprintable := !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !strconv.IsPrint(r) })
		if unprintable || len(line) > maxLine || strings.HasPrefix(line, "FORGED") || absurdNumber.MatchString(line) {
			t.Errorf("%s: got the line %.300q of %d bytes, want harmless text", action, line, len(line))
		}
	}
}

var absurdNumber = regexp.MustCompile(`[ /]-\d|\d{4}d\d+h|_ms": \d{10}`)

// Any Redis user can write a client key. Whatever it contains, the commands succeed and
// print only short, printable lines.
func TestMalformedClientInfoProducesHarmlessOutput(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	names := strings.Join(seedMalformedClients(t, rdb), " ")
	const escaped = `\x1b[2J\x1b]0;title\a\r\nFORGED\t\u009b\u202e`
	for _, c := range []struct {
		args   string
		status int
		parts  []string
	}{
		{"ls", cli.ExitOK, []string{escaped, `\x0…`, "\nstring ", "\nhuge "}},
		{"ls --json", cli.ExitOK, []string{`\u001b[2J`}},
		{"show " + names, cli.ExitOK, []string{
			"holder   " + escaped, "site     " + escaped, "long  held, in a deadlock", "holder   string\n", "ancient:1000000000000001\n  expires ",
		}},
		{"show --json " + names, cli.ExitOK, []string{`"site": "\u001b[2J`, `"deadlocked": true`}},
		{"deadlocks", cli.ExitDeadlock, []string{"holds  " + escaped + `\xff` + "\n", "waits  for escapes at " + escaped}},
		{"deadlocks --json " + names, cli.ExitDeadlock, []string{`"wait_site": "\u001b[2J`, `"waits_ms": null`}},
		{"deadlocks --json", cli.ExitDeadlock, []string{`"holds": "\\x1b[2J`}},
	} {
		t.Run(fmt.Sprintf("%.11s", c.args), func(t *testing.T) {
			p := clitest.Start(t, append(strings.Fields(c.args), "--redis", "redis://"+s.Addr())...)
			status, maxLine := p.Status(time.Minute), 400
			if strings.Contains(c.args, "--json") {
				if maxLine = 7000; !json.Valid([]byte(p.Output())) { // 1 kB of \u escapes
					t.Error("got invalid JSON")
				}
			}
			want(t, c.args, status, c.status, fmt.Sprintf("%.100000s", p.Output()), c.parts...)
			wantMatch(t, "stderr", p.Stderr.String(), `^$`)
			wantHarmless(t, c.args, p.Output(), maxLine)
		})
	}

	top := newTestTop(rdb, "")
	redistest.Eventually(t, time.Minute, "top marks the cycles", func() bool {
		time.Sleep(200 * time.Millisecond)
		top.update(top.readSnapshot(t.Context()))
		return top.err != nil || top.notice == "3 locks in a deadlock"
	})
	wantHarmless(t, "top", screenText(top), 3*80)
	for _, status := range top.statuses {
		top.mode, top.selected = detailMode, status.Name
		wantHarmless(t, "top", screenText(top), 3*80)
	}
	if top.err != nil {
		t.Errorf("top: got %v, want no error", top.err)
	}
	for _, name := range []string{"escapes", "long"} {
		status, _, stderr := runCLI(t, "redis://"+s.Addr(), "unlock", name, "--yes")
		want(t, "unlock", status, cli.ExitOK, stderr, "was released")
		wantHarmless(t, "unlock", stderr, 400)
	}
}
