package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// seedLimiter writes a limiter of 100 permits per hour as Redisson does, with one grant of
// 30 permits.
func seedLimiter(t *testing.T, rdb redis.UniversalClient, name string) {
	ctx, grant := t.Context(), binary.LittleEndian.AppendUint32([]byte("\x100123456789abcdef"), 30)
	rdb.HSet(ctx, name, "rate", 100, "interval", 3_600_000, "type", 0)
	rdb.Set(ctx, "{"+name+"}:value", 70, 0)
	rdb.ZAdd(ctx, "{"+name+"}:permits", redis.Z{Score: float64(time.Now().UnixMilli()), Member: grant})
}

func TestRateLimitersAreListedAndShown(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	mail := newClient(t, rdb, "billing-7").RateLimiter("mail", 5, time.Hour, holdfast.WithIdleExpiry(2*time.Hour))
	if err := mail.Acquire(ctx, 5); err != nil {
		t.Fatal(err)
	}
	rdb.Set(ctx, "{mail}:holdfast_turns", "0 0;live 1 0 99999999999999;dead 1 0 1", 0)
	seedLimiter(t, rdb, "java")
	rdb.HSet(ctx, "each", "rate", 10, "interval", 1500, "type", 1, "keepAliveTime", 0)
	rdb.HSet(ctx, "broken", "rate", "\x1b[2J", "interval", 1000, "type", 0)
	seedLimiter(t, rdb, "large")
	rdb.Eval(ctx, `for i = 1, 600 do
		redis.call('ZADD', KEYS[1], 1, 'old' .. i .. '\1\0\0\0', ARGV[1], 'new' .. i .. '\1\0\0\0')
	end`, []string{"{large}:permits"}, time.Now().UnixMilli())
	rdb.HSet(ctx, "large", "rate", 1300)

	status, out, stderr := runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, strings.Join(strings.Fields(out+stderr), " "), "LEASE "+
		"broken ratelimiter damaged - - - "+
		"each ratelimiter 10 per 1.5s for each client - - - "+
		"java ratelimiter 70 free, 100 per 1h0m0s - 0 - "+
		"large ratelimiter at least 670 free, 1300 per 1h0m0s - 0 - "+
		"mail ratelimiter 0 free, 5 per 1h0m0s - 1 -")
	status, out, stderr = runCLI(t, url, "show", "mail", "java", "each", "large")
	want(t, "show", status, cli.ExitOK, strings.Join(strings.Fields(out+stderr), " "),
		"mail rate limiter rate 5 per 1h0m0s free 0 next permit returns in 59m",
		"keep-alive 2h0m0s expires in 1h59m unless used waiters 1 (Redisson's are not counted) java",
		"java rate limiter rate 100 per 1h0m0s free 70 next",
		"each rate limiter rate 10 per 1.5s for each client free unknown", "free at least 670")
	status, out, stderr = runCLI(t, url, "show", "broken")
	want(t, "show broken", status, cli.ExitFailure, out+stderr, "broken  rate limiter, damaged", `the rate is "\x1b[2J"`)

	var got []map[string]any
	_, out, _ = runCLI(t, url, "show", "--json", "mail", "each")
	if err := json.Unmarshal([]byte(out), &got); err != nil {
		t.Fatalf("json: %v:\n%s", err, out)
	}
	limiter, _ := got[0]["limiter"].(map[string]any)
	for _, field := range []string{"next_permit_ms", "expires_ms"} {
		if ms, _ := limiter[field].(float64); ms < 3_000_000 {
			t.Errorf("%s: got %v, want most of an hour or more", field, limiter[field])
		}
		delete(limiter, field)
	}
	if text, expected := fmt.Sprint(got), "[map[holders:[] kind:ratelimiter lease_ms:<nil> "+
		"limiter:map[interval_ms:3.6e+06 keep_alive_ms:7.2e+06 rate:5] name:mail value:0 waiters:1] "+
		"map[holders:[] kind:ratelimiter lease_ms:<nil> "+
		"limiter:map[interval_ms:1500 per_client:true rate:10] name:each waiters:<nil>]]"; text != expected {
		t.Errorf("json: got %s, want %s", text, expected)
	}
}

func TestNoCommandMistakesOrChangesARateLimiter(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	seedLimiter(t, rdb, "api")
	rdb.HSet(ctx, "{eu}:each", "rate", 10, "interval", 1000, "type", 1)
	rdb.MSet(ctx, "{eu}:each:value:billing-7", 4, "{eu}:each:holdfast_rate:billing-7", 10)
	dump := func() map[string]string {
		all := map[string]string{}
		for _, key := range rdb.Keys(ctx, "*").Val() {
			all[key] = fmt.Sprint(rdb.Dump(ctx, key).Val(), rdb.PTTL(ctx, key).Val())
		}
		delete(all, script.MarkerName+script.EpochSuffix) // which any attempt to lock writes
		return all
	}
	before := dump()
	const partOfAPI, partOfEach = `belongs to the rate limiter "api"`, `belongs to the rate limiter "{eu}:each"`
	for args, message := range map[string]string{
		"unlock api --yes --whoever":                "is a rate limiter, not a lock",
		"wait api":                                  "is a rate limiter, not a lock",
		"resize api --kind semaphore --permits 5":   "is a rate limiter, not a semaphore",
		"run api -n -- true":                        "not a lock",
		"run api --kind fair -n -- true":            "not a lock",
		"run api --kind semaphore -n -- true":       "not a semaphore",
		"show {api}:value":                          partOfAPI,
		"unlock {api}:permits --yes --whoever":      partOfAPI,
		"wait {api}:value":                          partOfAPI,
		"resize {api}:value --kind permits --add 5": partOfAPI,
		"run {api}:value --kind semaphore -- true":  partOfAPI,
		"run {api}:holdfast_turns -- true":          partOfAPI,
		"show {eu}:each:value:billing-7":            partOfEach,
		"show {eu}:each:holdfast_rate:billing-7":    partOfEach,
	} {
		status, out, stderr := runCLI(t, url, strings.Fields(args)...)
		want(t, args, status, cli.ExitFailure, out+stderr, message)
	}
	status, out, stderr := runCLI(t, url, "deadlocks", "api", "{api}:value")
	want(t, "deadlocks", status, cli.ExitOK, out+stderr, "no deadlocks found")
	if after := dump(); !reflect.DeepEqual(after, before) {
		t.Errorf("keys: got %q, want %q", after, before)
	}
	status, out, stderr = runCLI(t, url, "run", "{other}:value", "--", "true")
	want(t, "run with a similar name", status, cli.ExitOK, out+stderr)
}
