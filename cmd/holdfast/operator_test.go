package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// lasting is how long a client has a lock before it tells who it is, with the watchdog of these tests.
const lasting = 3 * time.Second

// asked runs the command to its end.
func asked(t *testing.T, url string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	p := start(t, append(args[:1:1], append([]string{"--redis", url}, args[1:]...)...)...)
	status = p.status(30 * time.Second)
	return status, p.output(), p.stderr.String()
}

func want(t *testing.T, deed string, got, status int, text string, parts ...string) {
	t.Helper()
	if got != status {
		t.Errorf("%s: got exit status %d, want %d; it said\n%s", deed, got, status, text)
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s: got\n%s\nwant %q in it", deed, text, part)
		}
	}
}

func newClient(t *testing.T, rdb redis.UniversalClient, id string, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, append(opts, holdfast.WithClientID(id), holdfast.WithWatchdogTimeout(lasting))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func lock(t *testing.T, l holdfast.Lock) holdfast.Hold {
	t.Helper()
	h, err := l.Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// plantLock writes a lock that another owner holds for longer than any test.
func plantLock(t *testing.T, s *redistest.Server, name string) {
	t.Helper()
	const plant = `redis.call('HSET', KEYS[1], 'billing-7:1', 1) return redis.call('EXPIRE', KEYS[1], 600)`
	if err := s.Do(t.Context(), "EVAL", plant, 1, name).Err(); err != nil {
		t.Fatal(err)
	}
}

// waiting has somebody wait until the test ends, or until he has the lock.
func waiting(t *testing.T, l holdfast.Lock) <-chan holdfast.Hold {
	got := make(chan holdfast.Hold, 1)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		if h, err := l.Lock(ctx); err == nil {
			got <- h
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return got
}

// Wherever Redis is: who holds it, since when, who waits, and free it from that one.
func TestTheFourQuestions(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(*testing.T) (string, redis.UniversalClient){
		"single": func(t *testing.T) (string, redis.UniversalClient) {
			s := redistest.Start(t)
			return "redis://" + s.Addr(), s.Client(t)
		},
		"sentinel": func(t *testing.T) (string, redis.UniversalClient) {
			s := redistest.StartSentinel(t, 1)
			return "redis://" + s.Addrs()[0] + "?master_name=" + s.Name, s.Client(t)
		},
		"cluster": func(t *testing.T) (string, redis.UniversalClient) {
			c := redistest.StartCluster(t, 3, 0)
			return "redis://" + c.Nodes[1].Addr(), c.Client(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, rdb := connect(t)
			billing, shop := newClient(t, rdb, "billing-7", holdfast.WithClientInfo("billing, eu-1")), newClient(t, rdb, "shop-1")
			hold, fair := lock(t, billing.RLock("orders:42")), lock(t, billing.FairLock("stock"))
			next := waiting(t, shop.RLock("orders:42"))
			waiting(t, shop.FairLock("stock"))
			redistest.Eventually(t, 20*time.Second, "both clients tell who they are", func() bool {
				told := rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val() + rdb.HGet(t.Context(), "holdfast_client:shop-1", "waits").Val()
				return strings.Count(told, `"lock"`) == 4
			})

			status, out, _ := asked(t, url, "ls", "orders:*")
			want(t, "ls", status, exitOK, out, "NAME ", "orders:42 ", "billing, eu-1 ")
			if strings.Contains(out, "stock") {
				t.Errorf("ls of a pattern: got\n%s", out)
			}
			status, out, _ = asked(t, url, "show", "orders:42", "stock")
			want(t, "show", status, exitOK, out, "billing, eu-1 on ", hold.Owner(), fair.Owner(), "since ", "renewed ", "waiters  1", ", for ")

			var sights []sight
			status, out, _ = asked(t, url, "show", "-o", "json", "stock")
			if err := json.Unmarshal([]byte(out), &sights); err != nil || status != exitOK {
				t.Fatalf("json: got %d, %v:\n%s", status, err, out)
			}
			if s := sights[0]; s.Kind != "fair" || s.Holders[0].Client.Name != "billing, eu-1" || *s.Holders[0].HeldMS < 3000 || len(s.Waiting) != 1 || s.Waiting[0].Client.ID != "shop-1" || *s.Waiting[0].WaitsMS < 3000 {
				t.Errorf("json: got %+v", s)
			}

			status, _, said := asked(t, url, "unlock", "orders:42", "--owner", "shop-1:1")
			want(t, "unlock of another owner", status, exitOther, said, hold.Owner())
			status, _, said = asked(t, url, "unlock", "orders:42")
			want(t, "unlock where nobody can be asked", status, exitUsage, said, "--owner")
			status, _, said = asked(t, url, "unlock", "orders:42", "--owner", hold.Owner())
			want(t, "unlock", status, exitOK, said, "orders:42 was freed; billing, eu-1 ")
			select {
			case h := <-next:
				defer h.Unlock(context.Background())
			case <-time.After(10 * time.Second):
				t.Fatal("the waiter was not woken")
			}
			if <-hold.Done(); !errors.Is(hold.Err(), holdfast.ErrLost) {
				t.Errorf("the holder: got %v, want ErrLost", hold.Err())
			}
			status, _, said = asked(t, url, "unlock", "orders:42", "--owner", hold.Owner())
			want(t, "unlock once more", status, exitOther, said, "shop-1:")
			status, _, said = asked(t, url, "unlock", "nothing", "--yes")
			want(t, "unlock of a free lock", status, exitFree, said, `"nothing" is free`)
			status, out, _ = asked(t, url, "show", "nothing")
			want(t, "show of a free lock", status, exitFree, out, "nothing  free")
			status, _, said = asked(t, url, "wait", "stock", "--timeout", "3s") // the way to the server is part of it
			want(t, "wait", status, exitBusy, said, "still held after 3s")
			status, _, said = asked(t, url, "wait", "nothing")
			want(t, "wait for a free lock", status, exitOK, said)
			status, _, said = asked(t, url, "check", "--kind", "fair")
			want(t, "check", status, exitOK, said, "no problems")
			status, _, said = asked(t, url, "run", "stock", "--kind", "fair", "--no-wait", "--", "true")
			want(t, "run under a lock that another owner has", status, exitBusy, said)
			status, out, said = asked(t, url, "run", "nothing", "--wait", "20s", "--", "echo", "it ran")
			want(t, "run", status, exitOK, out+said, "it ran\n")

			d, err := (&operator{url: url, stderr: io.Discard}).connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer d.rdb.Close()
			top := newTop(d, "*")
			top.see(top.look(t.Context()))
			if s := top.sights[0]; top.err != nil || len(top.sights) != 2 || s.Name != "stock" || s.longestWait() < 3000 {
				t.Errorf("top: got %+v, %v, want two locks, and first the one that somebody waits for", top.sights, top.err)
			}
		})
	}
}

// What is no lock is not freed by mistake, and a name is not taken for a pattern.
func TestWhatIsNoLock(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, url := s.Client(t), "redis://"+s.Addr()
	rdb.HSet(t.Context(), "seen:1", "user:17", 3)
	rdb.Set(t.Context(), "text", "a", 0)
	status, out, _ := asked(t, url, "ls")
	want(t, "ls", status, exitOK, out, "plain?")
	for _, c := range []struct {
		args   string
		status int
		says   string
	}{
		{"unlock seen:1 --yes", exitFailure, "only looks like a lock"},
		{"unlock text --yes", exitFailure, "is no lock"},
		{"show text", exitFailure, ""},
		{"wait text", exitFailure, "is no lock"},
		{"show orders:*", exitFree, `for a pattern use "holdfast ls"`},
		{"unlock orders:* --yes", exitFree, `for a pattern use "holdfast ls"`},
		{"unlock seen:1 --yes --whoever", exitOK, "was freed"},
		{"ls -o xml", exitUsage, "text or json"},
		{"run a --lease 10ms -- true", exitUsage, "--lease is at least 100ms"},
		{"run a --wait -1s -- true", exitUsage, "not negative"},
		{"run a true", exitUsage, `"--" and a command`},
	} {
		status, _, said := asked(t, url, strings.Fields(c.args)...)
		want(t, c.args, status, c.status, said, c.says)
	}
}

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
	want(t, "show of a writer's", status, exitOK, out+said, "prices  held", "holder   ", "since    ", "waiters  1\n", "1.       ", ", for ")
	status, out, said = asked(t, "redis://"+s.Addr(), "show", "stock")
	want(t, "show of readers'", status, exitOK, out+said, "reader   ", "owner    billing-7:", "owner    shop-1:", "waiters  0\n")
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
	want(t, "show", status, exitFree, out+said, hold.Owner())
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
	want(t, "show of Java's", status, exitOK, out+said, "holder   Redisson client "+java+", thread 42\n", "owner    "+java+":42, entered 2 times\n", "free in  2", "waiters  0")
	status, out, said = asked(t, url, "show", "stock")
	want(t, "show of an older client's", status, exitOK, out+said, "holder   billing-7\n", "owner    "+hold.Owner()+"\n", "waiters  1", "1.       Redisson client "+java+", thread 43\n")
	if strings.Contains(out, "since") {
		t.Errorf("got\n%s\nwant no time: it is not known", out)
	}
	status, out, said = asked(t, url, "ls")
	want(t, "ls", status, exitOK, out+said, "Redisson "+java, "billing-7 ")
	status, _, said = asked(t, url, "unlock", "orders:42", "--owner", java+":42")
	want(t, "unlock of Java's", status, exitOK, said, "A thread of Java has the same owner each time", "orders:42 was freed")
	if err := hold.Unlock(ctx); err != nil {
		t.Error(err)
	}
}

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
	want(t, "ls", status, exitOK, out+said)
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
		want(t, "show "+name, status, exitOK, out+said, parts...)
	}
	for args, says := range map[string]string{
		"unlock gpus --yes": "is a semaphore", "unlock seats --yes --whoever": "is a semaphore", "unlock import:7 --yes": "is a latch", "wait import:7": "is a latch", "unlock visits --yes": "is no lock",
	} {
		status, _, said := asked(t, url, strings.Fields(args)...)
		want(t, args, status, exitFailure, said, says)
	}
	var sights []sight
	status, out, _ = asked(t, url, "show", "-o", "json", "gpus", "import:7", "tables")
	if err := json.Unmarshal([]byte(out), &sights); err != nil || status != exitOK {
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
		want(t, "show "+name, status, exitOK, out+said, parts...)
	}
	status, out, said := asked(t, url, "show", "seats")
	for id := range strings.SplitSeq(seats.Owner(), ",") {
		want(t, "show seats", status, exitOK, out+said, "permit   "+id+"\n")
	}
	for _, part := range []string{"holder   billing, eu-1 on ", "since    "} {
		if n := strings.Count(out, part); n != 2 {
			t.Errorf("show seats: got %q %d times, want it for each permit:\n%s", part, n, out)
		}
	}
	status, out, said = asked(t, url, "ls")
	want(t, "ls", status, exitOK, out+said, "gpus ", "seats ", "import:7 ")
}

// The rights that docs/security.md names are enough to look and to free.
func TestRightsOfAnOperator(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	rule := regexp.MustCompile(`(?m)^ACL SETUSER oncall .*$`).FindString(string(text))
	s := redistest.Start(t)
	var words []any
	for _, word := range strings.Fields(rule) {
		words = append(words, word)
	}
	if err := s.Do(t.Context(), words...).Err(); err != nil {
		t.Fatalf("%q: %v", rule, err)
	}
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	url := "redis://oncall:CHANGE-ME@" + s.Addr()
	for _, args := range [][]string{{"ls"}, {"show", "orders:42"}, {"wait", "stock"}, {"unlock", "orders:42", "--owner", hold.Owner()}} {
		status, out, said := asked(t, url, args...)
		want(t, fmt.Sprint(args), status, exitOK, out+said)
	}
	prices := newClient(t, s.Client(t), "billing-8").ReadWriteLock("prices")
	lock(t, prices.ReadLock())
	writes := lock(t, newClient(t, s.Client(t), "billing-9").ReadWriteLock("stock").WriteLock())
	reads := lock(t, prices.ReadLock())
	for name, owner := range map[string]string{"prices": reads.Owner(), "stock": writes.Owner()} {
		status, out, said := asked(t, url, "unlock", name, "--owner", owner)
		want(t, "unlock "+name, status, exitOK, out+said)
	}
	if log, err := s.Do(t.Context(), "ACL", "LOG").Slice(); err != nil || len(log) > 0 {
		t.Errorf("ACL LOG: got %v, %v", log, err)
	}
}

// What others have written stays text, whatever it is.
func TestNamesStayText(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb := s.Client(t)
	names := []string{"\x1b[2Jgone", "a\nb", "a\u202eb", "\xff", "a\u009bb", `q"u"o`, "tab\tbed"}
	for _, name := range names {
		rdb.HSet(t.Context(), name, "evil:1", 1)
	}
	rdb.HSet(t.Context(), "holdfast_client:evil", "host", "\x1b]0;x\a", "program", "\x1b[31m", "name", "\x1b[1A")
	url := "redis://" + s.Addr()
	for _, args := range [][]string{{"ls"}, {"ls", "-o", "json"}, append([]string{"show"}, names...), append([]string{"show", "-o", "json"}, names...)} {
		status, out, said := asked(t, url, args...)
		if status != exitOK || strings.ContainsFunc(out+said, func(r rune) bool { return r < ' ' && r != '\n' || r >= 0x7f && r <= 0x9f || r == 0x202e }) {
			t.Errorf("%q: got %d, and what a terminal obeys:\n%q\n%q", args, status, out, said)
		}
		var sights []sight
		if err := json.Unmarshal([]byte(out), &sights); args[len(args)-1] == "json" && (err != nil || len(sights) != len(names)) {
			t.Errorf("%q: got %v, %d locks, want %d", args, err, len(sights), len(names))
		}
	}
}

// A name with a backslash is shown as it is typed in single quotes.
func TestNamesCanBePasted(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	const name = `shop\orders`
	url, hold := "redis://"+s.Addr(), lock(t, newClient(t, s.Client(t), "billing-7").RLock(name))
	for _, args := range [][]string{{"ls"}, {"show", name}, {"unlock", name, "--owner", hold.Owner()}, {"unlock", name, "--yes"}} {
		if _, out, said := asked(t, url, args...); !strings.Contains(out+said, name) {
			t.Errorf("%q: got\n%s%s\nwant %s in it", args, out, said, name)
		}
	}
}

// The ways to say where Redis is, and what its programs put before each name.
func TestWhereRedisIs(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := newClient(t, s.Client(t), "billing-7", holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	hold := lock(t, client.FairLock("orders:42"))
	for name, args := range map[string][]string{
		"in the environment": {"show", "orders:42", "--prefix", "shop:"}, "over TLS": {"show", "orders:42", "--prefix", "shop:", "--redis", overTLS(t, s.Addr())},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
		cmd.Env = append(os.Environ(), asCommand+"=url", "REDIS_URL=redis://"+s.Addr())
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "orders:42  held\n") || !strings.Contains(string(out), hold.Owner()) {
			t.Errorf("%s: got %v\n%s", name, err, out)
		}
	}
	status, _, said := asked(t, "redis://"+s.Addr(), "unlock", "orders:42", "--prefix", "shop:", "--owner", hold.Owner())
	want(t, "unlock", status, exitOK, said, "was freed")
}

// overTLS passes on to a server what comes over TLS.
func overTLS(t *testing.T, addr string) (url string) {
	web := httptest.NewTLSServer(nil) // has a certificate
	t.Cleanup(web.Close)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	var passing sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); passing.Wait() })
	passing.Go(func() { // ends with the listener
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
			passing.Go(func() { _, _ = io.Copy(to, from); _ = to.Close() })
			passing.Go(func() { _, _ = io.Copy(from, to); _ = from.Close() })
		}
	})
	return "rediss://" + l.Addr().String() + "?skip_verify=true"
}

// A server that does not suit is told in lines for programs, one a problem.
func TestCheckFindsProblems(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")
	status, out, said := asked(t, "redis://"+s.Addr(), "check")
	want(t, "check", status, exitFailure, out+said, "allkeys-lru")
	if strings.Count(out, "\n") != 1 || said != "" {
		t.Errorf("got %q and %q, want one line of output", out, said)
	}
}

// Each kind has rights of its own.
func TestCheckOfEachKind(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">x", "~*", "&*", "+@all", "-set", "-incrby", "-hdel")
	for kind, says := range map[string]string{"fenced": "fenced lock: ", "rw": "read lock: ", "semaphore": "semaphore: ", "permits": "permits: ", "latch": "latch: "} {
		status, out, said := asked(t, "redis://locker:x@"+s.Addr(), "check", "--kind", kind)
		want(t, "check --kind "+kind, status, exitFailure, out+said, says)
	}
	status, out, said := asked(t, "redis://"+s.Addr(), "check", "--kind", "spin")
	want(t, "check --kind spin", status, exitUsage, out+said, "fenced, rw, semaphore, permits, latch")
}

// Whoever waits goes on while Redis is away for a moment.
func TestWaitOutlivesRedis(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "HSET", "orders", "billing-7:1", 1)
	s.Do(t.Context(), "PEXPIRE", "orders", 600_000)
	p := start(t, "wait", "orders", "--redis", "redis://"+s.Addr())
	looks := func() bool {
		return strings.Contains(s.Do(t.Context(), "INFO", "commandstats").String(), "cmdstat_evalsha")
	}
	redistest.Eventually(t, 20*time.Second, "it looks", looks)
	s.Kill()
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	if got := p.status(20 * time.Second); got != exitOK { // the lock went with the server
		t.Errorf("got %d, want 0; %s", got, &p.stderr)
	}
}

// The shell completes names of locks that are held, and each command shows how it is used.
func TestCompletionAndExamples(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	cmd := exec.CommandContext(t.Context(), os.Args[0], "__complete", "show", "ord")
	cmd.Env = append(os.Environ(), asCommand+"=completion", "REDIS_URL=redis://"+s.Addr())
	if out, err := cmd.Output(); err != nil || !strings.HasPrefix(string(out), "orders:42\n") {
		t.Errorf("got %q, %v, want orders:42", out, err)
	}
	for _, cmd := range commands(os.Stdout, os.Stderr).Commands() {
		if cmd.Name() != "version" && cmd.Example == "" {
			t.Errorf("%s has no example", cmd.Name())
		}
	}
}

// Redis that cannot be reached is told within seconds, with a status of its own.
func TestNobodyAnswers(t *testing.T) {
	t.Parallel()
	gone := redistest.Start(t)
	gone.Kill()
	for _, args := range [][]string{{"ls"}, {"show", "a"}, {"unlock", "a", "--yes"}, {"wait", "a"}, {"check"}, {"run", "a", "--", "true"}} {
		status, _, said := asked(t, "redis://:s3cret@"+gone.Addr(), args...)
		want(t, fmt.Sprint(args), status, exitUnavailable, said, "cannot use the Redis at redis://***@"+gone.Addr())
	}
}
