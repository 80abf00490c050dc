package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// show distinguishes readers from writers, and reports the age of their holds. It also
// lists a reader that waits for the writer.
func TestShowDistinguishesReadersFromWriters(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	billing, shop := newClient(t, rdb, "billing-7", earlyClientInfo), newClient(t, rdb, "shop-1", earlyClientInfo)
	lock(t, billing.ReadWriteLock("prices").WriteLock())
	lock(t, billing.ReadWriteLock("stock").ReadLock())
	lock(t, shop.ReadWriteLock("stock").ReadLock())
	startWaiter(t, shop.ReadWriteLock("prices").ReadLock())
	redistest.Eventually(t, 20*time.Second, "both clients publish their info", func() bool {
		return rdb.Exists(t.Context(), "holdfast_client:billing-7", "holdfast_client:shop-1").Val() == 2
	})
	status, out, stderr := runCLI(t, "redis://"+s.Addr(), "show", "prices")
	want(t, "show of a write lock", status, cli.ExitOK, out+stderr, "prices  held", "holder   ", "since    ", "waiters  1\n", "1.       ", ", waiting for ")
	status, out, stderr = runCLI(t, "redis://"+s.Addr(), "show", "stock")
	want(t, "show of a read lock", status, cli.ExitOK, out+stderr, "reader   ", "owner    billing-7:", "owner    shop-1:", "waiters  0\n")
	if strings.Count(out, "since    ") != 2 {
		t.Errorf("got\n%s\nwant an acquisition time for each reader", out)
	}
}

func TestClientInfoListsOnlyThe250OldestHolds(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	client := newClient(t, rdb, "billing-7", earlyClientInfo)
	for i := range 300 {
		lock(t, client.RLock(fmt.Sprint("orders:", i)))
	}
	published := func() string { return rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val() }
	// On a slow machine, the first report precedes the last acquisitions.
	redistest.Eventually(t, 20*time.Second, "the client publishes 250 holds", func() bool { return strings.Count(published(), `"lock"`) >= 250 })
	if got := published(); strings.Count(got, `"lock"`) != 250 || !strings.Contains(got, `"orders:249"`) || strings.Contains(got, `"orders:250"`) {
		t.Errorf("got %d holds, want the 250 oldest:\n%s", strings.Count(got, `"lock"`), got)
	}
}

// show scans keys only to identify waiters, or to search for the prefix of a free name.
func TestShowDoesNotScanWithoutWaiters(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	status, out, stderr := runCLI(t, "redis://"+s.Addr(), "show", "orders:42", "nothing", "--no-prefix")
	want(t, "show", status, cli.ExitFree, out+stderr, hold.Owner())
	status, out, stderr = runCLI(t, "redis://"+s.Addr(), "show", "orders:42")
	want(t, "show", status, cli.ExitOK, out+stderr, hold.Owner())
	if stats := s.Do(t.Context(), "INFO", "commandstats").String(); strings.Contains(stats, "cmdstat_scan") {
		t.Errorf("got\n%s\nwant no SCAN", stats)
	}
}

// Without client info, as for Redisson, show and ls identify the holder from the owner ID
// alone, and unlock still releases the lock.
func TestCommandsWorkWithoutClientInfo(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	const java = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac"
	rdb.HSet(ctx, "orders:42", java+":42", 2)
	rdb.PExpire(ctx, "orders:42", 25*time.Second)
	older := newClient(t, rdb, "billing-7", holdfast.WithClientInfo(""))
	hold := lock(t, older.FairLock("stock"))
	rdb.ZAdd(ctx, "redisson_lock_timeout:{stock}", redis.Z{Score: float64(time.Now().Add(time.Minute).UnixMilli()), Member: java + ":43"})
	rdb.RPush(ctx, "redisson_lock_queue:{stock}", java+":43")

	status, out, stderr := runCLI(t, url, "show", "orders:42")
	want(t, "show of a Redisson lock", status, cli.ExitOK, out+stderr, "holder   Redisson client "+java+", thread 42\n", "owner    "+java+":42, hold count 2\n", "expires  in 2", "waiters  0")
	status, out, stderr = runCLI(t, url, "show", "stock")
	want(t, "show of a lock without client info", status, cli.ExitOK, out+stderr, "holder   billing-7\n", "owner    "+hold.Owner()+"\n", "waiters  1", "1.       Redisson client "+java+", thread 43\n")
	if strings.Contains(out, "since") {
		t.Errorf("got\n%s\nwant no acquisition time, which is unknown", out)
	}
	status, out, stderr = runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr, "Redisson "+java, "billing-7 ")
	status, _, stderr = runCLI(t, url, "unlock", "orders:42", "--owner", java+":42")
	want(t, "unlock of a Redisson lock", status, cli.ExitOK, stderr, "a Java thread always uses the same owner", "orders:42 was released")
	if err := hold.Unlock(ctx); err != nil {
		t.Error(err)
	}
}

// A free fair lock is reserved for the first waiter in its queue. If that waiter was
// killed, the lock is unavailable for minutes, and the commands explain why. An expired
// queue entry reserves nothing, and ls does not attribute the queue of "{braces}" to
// "braces".
func TestCommandsExplainAReservedFairLock(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	const dead, expired = "7f3d30b7-83b1-433a-9335-5e8b9916d3ac:1", "7f3d30b7-83b1-433a-9335-5e8b9916d3ac:2"
	queue := func(name, owner string, ttl time.Duration) {
		rdb.ZAdd(ctx, "redisson_lock_timeout:"+name, redis.Z{Score: float64(time.Now().Add(ttl).UnixMilli()), Member: owner})
		rdb.RPush(ctx, "redisson_lock_queue:"+name, owner)
	}
	queue("{jobs}", expired, -time.Minute)
	queue("{jobs}", dead, 5*time.Minute)
	queue("shop:{7}", dead, 5*time.Minute)
	queue("{over}", expired, -time.Minute) // expired, so the lock is not reserved
	queue("{braces}", dead, 5*time.Minute)
	rdb.HSet(ctx, "{braces}", "billing-7:1", 1) // shares its queue with the name "braces"
	rdb.PExpire(ctx, "{braces}", 10*time.Minute)
	startWaiter(t, newClient(t, rdb, "billing-7").FairLock("jobs"))

	status, out, stderr := runCLI(t, url, "show", "jobs")
	want(t, "show", status, cli.ExitFree, out+stderr, "jobs  free, but reserved for the first waiter in its queue\n", "expires  in 4m", " unless the waiter renews its reservation\n", "thread 1\n")
	status, out, stderr = runCLI(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+stderr, "jobs ", "reserved for Redisson 7f3d30b7", "shop:{7} ", "{braces} ", "4m")
	for _, name := range []string{"over", "\nbraces "} {
		if want := "no " + name; len(out) == 0 || strings.Contains(out, name) {
			t.Errorf("ls: got\n%s\nwant %s", out, want)
		}
	}
	status, _, stderr = runCLI(t, url, "unlock", "jobs", "--yes")
	want(t, "unlock", status, cli.ExitFree, stderr, `"jobs" is free, but reserved for the first waiter in its queue`)
	status, out, stderr = runCLI(t, url, "show", "over")
	want(t, "show of an expired queue", status, cli.ExitFree, out+stderr, "over  free\n")

	// top must render a reserved lock, which has no holder, without panicking.
	top := newTop(&redisConn{options: &options{}}, "*")
	top.update(snapshot{statuses: []lockstatus.Status{{Name: "jobs", Kind: "fair", Waiting: []lockstatus.Waiter{{Owner: dead, KeptMS: new(int64)}}}}})
	top.lines(80, 24)
}
