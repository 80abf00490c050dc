package main

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// ls and show report permits, holders, counts and waiters, and an expired lease counts as
// free. ls omits a bare integer, and show calls it ambiguous. unlock refuses all of them,
// and wait refuses a latch. The keys and subscriptions are written by hand, in the
// formats of Redisson and holdfast.
func TestSemaphoresAndLatchesAreShownButCannotBeUnlocked(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	soon := float64(time.Now().Add(time.Hour).UnixMilli())
	for name, n := range map[string]int{"gpus": 1, "seats": 0, "import:7": 4, "visits": 17} {
		rdb.Set(ctx, name, n, 0)
	}
	rdb.ZAdd(ctx, "holdfast_permits:{gpus}", redis.Z{Score: soon, Member: "billing-7:17/2"}, redis.Z{Score: 1, Member: "dead-1:1/1"})
	rdb.HSet(ctx, "holdfast_client:billing-7", "host", "host-3", "pid", 4711, "name", "billing, eu-1", "program", "billing")
	rdb.ZAdd(ctx, "{seats}:timeout", redis.Z{Score: soon, Member: "0123456789abcdef"}, redis.Z{Score: 922337203685477, Member: "0123456789ABCDEF"})
	for _, channel := range []string{"redisson_countdownlatch__channel__{import:7}", "redisson_sc:{tables}"} {
		sub := rdb.Subscribe(ctx, channel)
		t.Cleanup(func() { _ = sub.Close() })
		if _, err := sub.Receive(ctx); err != nil {
			t.Fatal(err)
		}
	}
	status, out, stderr := runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr)
	for name, row := range map[string]string{
		"gpus": "semaphore 2 free, 2 holders - 0 0.0s", "seats": "permits 0 free, 2 holders - 0 ", "import:7": "latch count 4 - 1 -", "tables": "semaphore not set - 1 -",
	} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), name+" "+row) {
			t.Errorf("ls: got\n%s\nwant %s %s", out, name, row)
		}
	}
	if strings.Contains(out, "visits") {
		t.Errorf("ls: got\n%s\nwant the application's counter omitted", out)
	}
	for name, parts := range map[string][]string{
		"gpus":     {"gpus  semaphore", "free     2", "billing, eu-1 on host-3, pid 4711 (billing)", "billing-7:17, 2 permits", "expires  in 59m", "expires  now (the lease has expired)", "waiters  0"},
		"seats":    {"seats  semaphore", "free     0", "permit   30313233343536373839616263646566", "expires  in 59m", "expires  never\n"},
		"import:7": {"import:7  latch", "count    4", "waiters  1"},
		"tables":   {"tables  semaphore", "free     0 (the number of permits has not been set)", "waiters  1"},
		"visits":   {"visits  integer 17: may be a semaphore or a latch"},
	} {
		status, out, stderr := runCLI(t, url, "show", name)
		want(t, "show "+name, status, cli.ExitOK, out+stderr, parts...)
	}
	for args, message := range map[string]string{
		"unlock gpus --yes": "is a semaphore", "unlock seats --yes --whoever": "is a semaphore", "unlock import:7 --yes": "is a latch", "wait import:7": "is a latch", "unlock visits --yes": "is not a lock",
	} {
		status, _, stderr := runCLI(t, url, strings.Fields(args)...)
		want(t, args, status, cli.ExitFailure, stderr, message)
	}
	var statuses []lockstatus.Status
	status, out, _ = runCLI(t, url, "show", "-o", "json", "gpus", "import:7", "tables")
	if err := json.Unmarshal([]byte(out), &statuses); err != nil || status != cli.ExitOK {
		t.Fatalf("json: got %d, %v:\n%s", status, err, out)
	}
	if s := statuses[0]; s.Kind != "semaphore" || *s.Value != 2 || s.Holders[1].Count != 2 || *s.Holders[1].LeaseMS < 50_000 || *s.Holders[0].LeaseMS != 0 {
		t.Errorf("json: got %+v, want a semaphore with 2 free permits, an expired and a live holder", s)
	}
	if *statuses[1].Value != 4 || statuses[2].Value != nil {
		t.Errorf("json: got %+v, want 4 and null", statuses[1:])
	}
}

// For holdfast clients, show identifies the holders of both semaphore types, their age
// and each permit ID. It prints a latch's count and waiters, and ls lists all three.
func TestShowIdentifiesTheHoldersOfPermits(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url := s.Client(t), "redis://"+s.Addr()
	billing := newClient(t, rdb, "billing-7", earlyClientInfo, holdfast.WithClientInfo("billing, eu-1"))
	hold, err := billing.Semaphore("gpus", holdfast.WithInitialPermits(3)).Acquire(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	seats, err := billing.PermitSemaphore("seats", holdfast.WithInitialPermits(2)).Acquire(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	latch := billing.CountDownLatch("import:7")
	if _, err := latch.TrySetCount(t.Context(), 4); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		_ = latch.Wait(ctx)
	}()
	t.Cleanup(func() { cancel(); <-done })
	redistest.Eventually(t, 20*time.Second, "the client publishes both holds", func() bool {
		return strings.Count(rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val(), `"lock"`) == 2
	})
	for name, parts := range map[string][]string{
		"gpus":     {"gpus  semaphore", "free     1\n", "holder   billing, eu-1 on ", "owner    " + strings.Split(hold.Owner(), "/")[0] + ", 2 permits\n", "since    ", "expires  in "},
		"seats":    {"seats  semaphore", "free     0\n", "expires  in "},
		"import:7": {"import:7  latch", "count    4\n", "waiters  1\n"},
	} {
		status, out, stderr := runCLI(t, url, "show", name)
		want(t, "show "+name, status, cli.ExitOK, out+stderr, parts...)
	}
	status, out, stderr := runCLI(t, url, "show", "seats")
	for id := range strings.SplitSeq(seats.Owner(), ",") {
		want(t, "show seats", status, cli.ExitOK, out+stderr, "permit   "+id+"\n")
	}
	for _, part := range []string{"holder   billing, eu-1 on ", "since    "} {
		if n := strings.Count(out, part); n != 2 {
			t.Errorf("show seats: got %q %d times, want it for each permit:\n%s", part, n, out)
		}
	}
	status, out, stderr = runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr, "gpus ", "seats ", "import:7 ")
}
