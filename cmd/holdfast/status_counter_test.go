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
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Semaphores and latches of Redisson and of holdfast are told with what is known of them, and cannot be unlocked.
func TestSemaphoresAndLatches(t *testing.T) {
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
	status, out, said := asked(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+said)
	for name, row := range map[string]string{
		"gpus": "semaphore 2 free, 2 holders - 0 0.0s", "seats": "permits 0 free, 2 holders - 0 ", "import:7": "latch 4 to go - 1 -", "tables": "semaphore not set - 1 -",
	} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), name+" "+row) {
			t.Errorf("ls: got\n%s\nwant %s %s", out, name, row)
		}
	}
	if strings.Contains(out, "visits") {
		t.Errorf("ls: got\n%s\nwant no counter of somebody", out)
	}
	for name, parts := range map[string][]string{
		"gpus":     {"gpus  semaphore", "free     2", "billing, eu-1 on host-3, pid 4711 (billing)", "billing-7:17, 2 permits", "free in  59m", "free in  now: its lease is over", "waiters  0"},
		"seats":    {"seats  semaphore", "free     0", "permit   30313233343536373839616263646566", "free in  59m", "free in  never, unless it is given back"},
		"import:7": {"import:7  latch", "to go    4", "waiters  1"},
		"tables":   {"tables  semaphore", "free     0: nobody has set how many permits there are", "waiters  1"},
		"visits":   {"visits  17: a semaphore or a latch, or any other number"},
	} {
		status, out, said := asked(t, url, "show", name)
		want(t, "show "+name, status, cli.ExitOK, out+said, parts...)
	}
	for args, says := range map[string]string{
		"unlock gpus --yes": "is a semaphore", "unlock seats --yes --whoever": "is a semaphore", "unlock import:7 --yes": "is a latch", "wait import:7": "is a latch", "unlock visits --yes": "is no lock",
	} {
		status, _, said := asked(t, url, strings.Fields(args)...)
		want(t, args, status, cli.ExitFailure, said, says)
	}
	var sights []sight
	status, out, _ = asked(t, url, "show", "-o", "json", "gpus", "import:7", "tables")
	if err := json.Unmarshal([]byte(out), &sights); err != nil || status != cli.ExitOK {
		t.Fatalf("json: got %d, %v:\n%s", status, err, out)
	}
	if s := sights[0]; s.Kind != "semaphore" || *s.Value != 2 || s.Holders[1].Count != 2 || *s.Holders[1].LeaseMS < 50_000 || *s.Holders[0].LeaseMS != 0 {
		t.Errorf("json: got %+v", s)
	}
	if *sights[1].Value != 4 || sights[2].Value != nil {
		t.Errorf("json: got %+v, want 4 and null", sights[1:])
	}
}

// Of our own semaphores and latches it is known who has permits, since when, and who waits.
func TestOwnSemaphoresAndLatches(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url := s.Client(t), "redis://"+s.Addr()
	billing := newClient(t, rdb, "billing-7", holdfast.WithClientInfo("billing, eu-1"))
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
	redistest.Eventually(t, 20*time.Second, "it tells of both holds", func() bool {
		return strings.Count(rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val(), `"lock"`) == 2
	})
	for name, parts := range map[string][]string{
		"gpus":     {"gpus  semaphore", "free     1\n", "holder   billing, eu-1 on ", "owner    " + strings.Split(hold.Owner(), "/")[0] + ", 2 permits\n", "since    ", "free in  "},
		"seats":    {"seats  semaphore", "free     0\n", "free in  "},
		"import:7": {"import:7  latch", "to go    4\n", "waiters  1\n"},
	} {
		status, out, said := asked(t, url, "show", name)
		want(t, "show "+name, status, cli.ExitOK, out+said, parts...)
	}
	status, out, said := asked(t, url, "show", "seats")
	for id := range strings.SplitSeq(seats.Owner(), ",") {
		want(t, "show seats", status, cli.ExitOK, out+said, "permit   "+id+"\n")
	}
	for _, part := range []string{"holder   billing, eu-1 on ", "since    "} {
		if n := strings.Count(out, part); n != 2 {
			t.Errorf("show seats: got %q %d times, want it for each permit:\n%s", part, n, out)
		}
	}
	status, out, said = asked(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+said, "gpus ", "seats ", "import:7 ")
}
