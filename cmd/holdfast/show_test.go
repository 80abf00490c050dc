package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Writers and readers of our own tell since when, and are told apart.
func TestReadersAndWriters(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	billing, shop := newClient(t, rdb, "billing-7"), newClient(t, rdb, "shop-1")
	lock(t, billing.ReadWriteLock("prices").WriteLock())
	lock(t, billing.ReadWriteLock("stock").ReadLock())
	lock(t, shop.ReadWriteLock("stock").ReadLock())
	waiting(t, shop.ReadWriteLock("prices").ReadLock())
	redistest.Eventually(t, 20*time.Second, "both clients tell who they are", func() bool {
		return rdb.Exists(t.Context(), "holdfast_client:billing-7", "holdfast_client:shop-1").Val() == 2
	})
	status, out, said := asked(t, "redis://"+s.Addr(), "show", "prices")
	want(t, "show of a writer's", status, cli.ExitOK, out+said, "prices  held", "holder   ", "since    ", "waiters  1\n", "1.       ", ", for ")
	status, out, said = asked(t, "redis://"+s.Addr(), "show", "stock")
	want(t, "show of readers'", status, cli.ExitOK, out+said, "reader   ", "owner    billing-7:", "owner    shop-1:", "waiters  0\n")
	if strings.Count(out, "since    ") != 2 {
		t.Errorf("got\n%s\nwant since when, twice", out)
	}
}

// A client tells of its oldest holds alone, however many it has.
func TestTheOldestHoldsAreTold(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	client := newClient(t, rdb, "billing-7")
	for i := range 300 {
		lock(t, client.RLock(fmt.Sprint("orders:", i)))
	}
	told := func() string { return rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val() }
	redistest.Eventually(t, 20*time.Second, "it tells", func() bool { return told() != "" })
	if got := told(); strings.Count(got, `"lock"`) != 250 || !strings.Contains(got, `"orders:249"`) || strings.Contains(got, `"orders:250"`) {
		t.Errorf("got %d holds, want the 250 oldest:\n%s", strings.Count(got, `"lock"`), got)
	}
}

// Only who waits for a plain lock has to be looked for among all keys.
func TestShowLooksForWaitersOnly(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	status, out, said := asked(t, "redis://"+s.Addr(), "show", "orders:42", "nothing")
	want(t, "show", status, cli.ExitFree, out+said, hold.Owner())
	if stats := s.Do(t.Context(), "INFO", "commandstats").String(); strings.Contains(stats, "cmdstat_scan") {
		t.Errorf("it went through all keys:\n%s", stats)
	}
}

// Of a client that tells nothing of itself, an older one or one of Redisson, all is shown that its owner says.
func TestClientsThatTellNothing(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	const java = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac"
	rdb.HSet(ctx, "orders:42", java+":42", 2)
	rdb.PExpire(ctx, "orders:42", 25*time.Second)
	older := newClient(t, rdb, "billing-7", holdfast.WithClientInfo(""))
	hold := lock(t, older.FairLock("stock"))
	rdb.RPush(ctx, "redisson_lock_queue:{stock}", java+":43")
	rdb.ZAdd(ctx, "redisson_lock_timeout:{stock}", redis.Z{Score: float64(time.Now().Add(time.Minute).UnixMilli()), Member: java + ":43"})

	status, out, said := asked(t, url, "show", "orders:42")
	want(t, "show of Java's", status, cli.ExitOK, out+said, "holder   Redisson client "+java+", thread 42\n", "owner    "+java+":42, entered 2 times\n", "free in  2", "waiters  0")
	status, out, said = asked(t, url, "show", "stock")
	want(t, "show of an older client's", status, cli.ExitOK, out+said, "holder   billing-7\n", "owner    "+hold.Owner()+"\n", "waiters  1", "1.       Redisson client "+java+", thread 43\n")
	if strings.Contains(out, "since") {
		t.Errorf("got\n%s\nwant no time: it is not known", out)
	}
	status, out, said = asked(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+said, "Redisson "+java, "billing-7 ")
	status, _, said = asked(t, url, "unlock", "orders:42", "--owner", java+":42")
	want(t, "unlock of Java's", status, cli.ExitOK, said, "A thread of Java has the same owner each time", "orders:42 was freed")
	if err := hold.Unlock(ctx); err != nil {
		t.Error(err)
	}
}

// A fair lock that nobody has is kept for the first in its queue. If that one was killed nobody gets it for minutes, which is told.
func TestAFairLockThatIsKept(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url, ctx := s.Client(t), "redis://"+s.Addr(), t.Context()
	const dead, gone = "7f3d30b7-83b1-433a-9335-5e8b9916d3ac:1", "7f3d30b7-83b1-433a-9335-5e8b9916d3ac:2"
	queue := func(name, owner string, till time.Duration) {
		rdb.RPush(ctx, "redisson_lock_queue:"+name, owner)
		rdb.ZAdd(ctx, "redisson_lock_timeout:"+name, redis.Z{Score: float64(time.Now().Add(till).UnixMilli()), Member: owner})
	}
	queue("{jobs}", gone, -time.Minute)
	queue("{jobs}", dead, 5*time.Minute)
	queue("shop:{7}", dead, 5*time.Minute)
	queue("{over}", gone, -time.Minute) // who comes next gets it
	queue("{braces}", dead, 5*time.Minute)
	rdb.HSet(ctx, "{braces}", "billing-7:1", 1) // has the same queue as a lock without them
	rdb.PExpire(ctx, "{braces}", 10*time.Minute)
	waiting(t, newClient(t, rdb, "billing-7").FairLock("jobs"))

	status, out, said := asked(t, url, "show", "jobs")
	want(t, "show", status, cli.ExitFree, out+said, "jobs  free, but kept for the first in its queue, who has not taken it\n", "kept for  4m", ", if he is dead\n", "thread 1\n")
	status, out, said = asked(t, url, "ls")
	want(t, "ls", status, cli.ExitOK, out+said, "jobs ", "nobody, kept for Redisson 7f3d30b7", "shop:{7} ", "{braces} ", "4m")
	for _, name := range []string{"over", "\nbraces "} {
		if want := "no " + name; len(out) == 0 || strings.Contains(out, name) {
			t.Errorf("ls: got\n%s\nwant %s", out, want)
		}
	}
	status, _, said = asked(t, url, "unlock", "jobs", "--yes")
	want(t, "unlock", status, cli.ExitFree, said, `"jobs" is free, but kept for the first in its queue`)
	status, out, said = asked(t, url, "show", "over")
	want(t, "show of a queue that is over", status, cli.ExitFree, out+said, "over  free\n")

	top := newTop(&desk{operator: &operator{}}, "*")
	top.see(glance{sights: []sight{{Name: "jobs", Kind: "fair", Waiting: []waiter{{Owner: dead, KeptMS: new(int64)}}}}})
	top.lines(80, 24)
}
