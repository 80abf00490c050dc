package permissions

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// optional are the rights without which locks still work, as the page says.
var optional = []string{"+unsubscribe", "+sunsubscribe", "+ping", "+info", "+pubsub|shardnumsub", "+asking"}

// lifeUnderACL lives the life of a lock: two clients, a re-entry, a wait that a message ends,
// a renewal, questions, a forced end. It tells the first thing that did not work.
func lifeUnderACL(ctx context.Context, dial func() redis.UniversalClient) (err error) {
	lease := redistest.Lease(fixture.ShortLease)
	var locks [2]holdfast.Lock
	for i := range locks {
		rdb := dial()
		defer rdb.Close()
		c, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(lease),
			holdfast.WithLogger(slog.New(slog.DiscardHandler)),
			holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.Check(ctx); err != nil {
			return err
		}
		locks[i] = c.RLock("orders")
	}
	mine, theirs := locks[0], locks[1]
	outer, err := mine.Lock(ctx)
	if err != nil {
		return err
	}
	inner, err := mine.Lock(outer.Context(ctx))
	if err != nil {
		return err
	}
	if err := inner.Extend(ctx, 2*time.Second); err != nil {
		return err
	}
	type result struct {
		hold holdfast.Hold
		err  error
	}
	waiting := make(chan result, 1)
	go func() { h, err := theirs.Lock(ctx); waiting <- result{h, err} }()
	select {
	case <-outer.Done():
		return fmt.Errorf("not renewed: %w", outer.Err())
	case r := <-waiting:
		return errors.Join(errors.New("did not wait"), r.err)
	case <-time.After(2 * lease): // renewals go out meanwhile
	}
	if err := errors.Join(inner.Unlock(ctx), outer.Unlock(ctx)); err != nil {
		return err
	}
	start := time.Now()
	r := <-waiting
	if r.err != nil {
		return r.err
	}
	if took := time.Since(start); took > redistest.Limit(500*time.Millisecond) {
		return fmt.Errorf("no message: it took %v", took)
	}
	if freed, err := mine.ForceUnlock(ctx); err != nil || !freed {
		return fmt.Errorf("ForceUnlock: %v, %v", freed, err)
	}
	if locked, err := mine.IsLocked(ctx); err != nil || locked {
		return fmt.Errorf("IsLocked: %v, %v", locked, err)
	}
	if err := r.hold.Unlock(ctx); !errors.Is(err, holdfast.ErrLost) {
		return fmt.Errorf("Unlock of what was forced: got %v, want ErrLost", err)
	}
	return nil
}

// waitsInVain waits for a lock that somebody has, for as long as Redis needs to say so.
func waitsInVain(ctx context.Context, l holdfast.Lock) error {
	_, err := l.TryLock(ctx, redistest.Lease(50*time.Millisecond), 0)
	return err
}

// fairLifeUnderACL lives the life of a fair lock: somebody gives up, two wait in the queue for longer
// than a place is kept, a message and a forced end hand it on.
func fairLifeUnderACL(ctx context.Context, dial func() redis.UniversalClient) (err error) {
	const name = "shop:tickets"
	waiterLease := redistest.Lease(2 * time.Second)
	var locks [2]holdfast.Lock
	var queue redis.UniversalClient
	for i := range locks {
		queue = dial()
		defer queue.Close()
		c, err := holdfast.New(queue, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.RLock(name+"-plain").Do(ctx, func(context.Context) error { return nil }); err != nil {
			return err // the rights of the plain lock
		}
		locks[i] = c.FairLock(name, holdfast.WithWaiterLease(waiterLease))
	}
	length := func(want int64) error { // of the queue, soon
		var got int64
		for range redistest.Limit(time.Second) / (10 * time.Millisecond) {
			if got, err = queue.LLen(ctx, "redisson_lock_queue:{"+name+"}").Result(); err != nil || got == want {
				return err
			}
			time.Sleep(10 * time.Millisecond)
		}
		return fmt.Errorf("%d in the queue, want %d", got, want)
	}
	mine, theirs := locks[0], locks[1]
	held, err := mine.Lock(ctx)
	if err != nil {
		return err
	}
	if err := waitsInVain(ctx, theirs); !errors.Is(err, holdfast.ErrNotAcquired) {
		return fmt.Errorf("a wait that ran out: got %v, want ErrNotAcquired", err)
	}
	if err := length(0); err != nil {
		return err
	}
	type result struct {
		hold holdfast.Hold
		err  error
	}
	var waiting [2]chan result
	for i := range waiting {
		waiting[i] = make(chan result, 1)
		go func() { h, err := theirs.Lock(ctx); waiting[i] <- result{h, err} }()
		if err := length(int64(i + 1)); err != nil {
			return err
		}
	}
	select {
	case r := <-waiting[0]:
		return errors.Join(errors.New("the first did not wait"), r.err)
	case r := <-waiting[1]:
		return errors.Join(errors.New("the second did not wait"), r.err)
	case <-time.After(waiterLease + 100*time.Millisecond): // places are renewed meanwhile
	}
	start := time.Now()
	if err := held.Unlock(ctx); err != nil {
		return err
	}
	for i, w := range waiting {
		r := <-w
		if r.err != nil {
			return r.err
		}
		// Without a message the first one would find out by its renewal, at a third of its lease.
		if took := time.Since(start); took > redistest.Limit(waiterLease/4) {
			return fmt.Errorf("no message to waiter %d: it took %v", i+1, took)
		}
		start = time.Now()
		if i == 0 {
			if freed, err := mine.ForceUnlock(ctx); err != nil || !freed {
				return fmt.Errorf("ForceUnlock: %v, %v", freed, err)
			}
		} else if err := r.hold.Unlock(ctx); err != nil {
			return err
		}
	}
	locked, err := mine.IsLocked(ctx)
	if err != nil || locked {
		return fmt.Errorf("IsLocked: %v, %v", locked, err)
	}
	return length(0)
}

// The ACLs of docs/security.md are enough, and no right of them but the optional ones
// can be left out.
func TestDocumentedACLs(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "a single server", func(t *testing.T) {
		server := redistest.Start(t)
		testACL(t, fixture.DocumentedACL(t, 1), []*redistest.Server{server}, func() redis.UniversalClient {
			return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
		})
	})
	redistest.RunVirtual(t, "a fair lock", func(t *testing.T) {
		server := redistest.Start(t)
		testAddition(t, 3, fairLifeUnderACL, fixture.DocumentedACL(t, 1), []*redistest.Server{server}, func() redis.UniversalClient {
			return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
		})
	})
	redistest.RunVirtual(t, "a fenced lock", func(t *testing.T) {
		server := redistest.Start(t)
		dial := func() redis.UniversalClient {
			return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
		}
		life := func(ctx context.Context, dial func() redis.UniversalClient) error {
			return fencedLifeUnderACL(ctx, dial, server)
		}
		testAddition(t, 4, life, fixture.DocumentedACL(t, 1), []*redistest.Server{server}, dial)
	})
	redistest.RunVirtual(t, "a read/write lock", func(t *testing.T) {
		server := redistest.Start(t)
		testAddition(t, 5, readWriteLifeUnderACL, fixture.DocumentedACL(t, 1), []*redistest.Server{server}, func() redis.UniversalClient {
			return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
		})
	})
	for number, life := range map[int]func(context.Context, func() redis.UniversalClient) error{6: semaphoreLifeUnderACL, 7: latchLifeUnderACL} {
		redistest.RunVirtual(t, map[int]string{6: "semaphores", 7: "a latch"}[number], func(t *testing.T) {
			server := redistest.Start(t)
			testAddition(t, number, life, fixture.DocumentedACL(t, 1), []*redistest.Server{server}, func() redis.UniversalClient {
				return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
			})
		})
	}
	redistest.RunVirtual(t, "OwnerOf", func(t *testing.T) {
		server := redistest.Start(t)
		testAddition(t, 8, ownerUnderACL, fixture.DocumentedACL(t, 1), []*redistest.Server{server}, func() redis.UniversalClient {
			return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
		})
	})
	dialCluster := func(addrs ...string) func() redis.UniversalClient {
		return func() redis.UniversalClient {
			return redistest.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, Username: "locker", Password: "CHANGE-ME"})
		}
	}
	redistest.RunVirtual(t, "a fair lock on a cluster node", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		node := redistest.StartClusterNode(t)
		testAddition(t, 3, fairLifeUnderACL, fixture.DocumentedACL(t, 2), []*redistest.Server{node}, dialCluster(node.Addr()))
	})
	redistest.RunVirtual(t, "a cluster node", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		node := redistest.StartClusterNode(t)
		testACL(t, fixture.DocumentedACL(t, 2), []*redistest.Server{node}, dialCluster(node.Addr()))
	})
	t.Run("sufficient on three nodes", func(t *testing.T) {
		redistest.Long(t)
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		t.Parallel()
		cluster := redistest.StartCluster(t, 3, 0)
		z := &fixture.Env{T: t}
		fixture.SetUser(t, cluster.Nodes, fixture.DocumentedACL(t, 2))
		z.WantError("a plain lock", lifeUnderACL(z.Ctx(), dialCluster(cluster.Addrs()...)), nil)
		fixture.SetUser(t, cluster.Nodes, fixture.DocumentedACL(t, 3))
		z.WantError("a fair lock", fairLifeUnderACL(z.Ctx(), dialCluster(cluster.Addrs()...)), nil)
	})
}

func testACL(t *testing.T, rules []string, servers []*redistest.Server, dial func() redis.UniversalClient) {
	live := func(rules []string) error {
		fixture.SetUser(t, servers, rules)
		ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
		defer cancel()
		return lifeUnderACL(ctx, dial)
	}
	if err := live(rules); err != nil {
		t.Fatalf("the ACL is not enough: %v", err)
	}
	for i, rule := range rules {
		if rule[0] != '+' && rule[0] != '~' && !strings.HasPrefix(rule, "&redisson_lock__channel:{") {
			continue // the second channel pattern is for names with braces
		}
		err := live(slices.Delete(slices.Clone(rules), i, i+1))
		switch needed := !slices.Contains(optional, rule); {
		case needed && err == nil:
			t.Errorf("the right %s can be left out, the page says it is needed", rule)
		case !needed && err != nil:
			t.Errorf("the right %s is needed, the page says it is not: %v", rule, err)
		}
	}
	fixture.SetUser(t, servers, rules)
	rdb := dial()
	defer rdb.Close()
	for what, err := range map[string]error{
		"another's key": rdb.Eval(t.Context(), "return redis.call('DEL', KEYS[1])", []string{"other:orders"}).Err(),
		"SET":           rdb.Set(t.Context(), "shop:orders", "1", 0).Err(),
	} {
		if !redis.HasErrorPrefix(err, "NOPERM") {
			t.Errorf("%s: got %v, want NOPERM", what, err)
		}
	}
}

// fencedLifeUnderACL acquires a fenced lock as new, and when its last token is ahead of the clock.
func fencedLifeUnderACL(ctx context.Context, dial func() redis.UniversalClient, server *redistest.Server) error {
	rdb := dial()
	defer rdb.Close()
	c, err := holdfast.New(rdb)
	if err != nil {
		return err
	}
	defer c.Close()
	account := c.FencedLock("shop:account")
	for range 2 {
		if err := account.Do(ctx, func(context.Context) error { return nil }, holdfast.WithWait(0)); err != nil {
			return err
		}
		if err := server.Do(ctx, "SET", "redisson_lock_token:{shop:account}", "9000000000000000").Err(); err != nil {
			return err
		}
	}
	return nil
}

// readWriteLifeUnderACL has two read, a writer wait for them, and its write end by force.
func readWriteLifeUnderACL(ctx context.Context, dial func() redis.UniversalClient) error {
	rdb := dial()
	defer rdb.Close()
	c, err := holdfast.New(rdb, holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	if err != nil {
		return err
	}
	defer c.Close()
	prices := c.ReadWriteLock("prices")
	if err := c.Check(ctx); err != nil {
		return err
	}
	var reads [2]holdfast.Hold
	for i := range reads {
		if reads[i], err = prices.ReadLock().TryLock(ctx, 0, 0); err != nil {
			return err
		}
	}
	if err := waitsInVain(ctx, prices.WriteLock()); !errors.Is(err, holdfast.ErrNotAcquired) {
		return fmt.Errorf("a writer among readers: %w", err)
	}
	w := fixture.StartWaiter(ctx, prices.WriteLock())
	for _, h := range reads {
		if err := h.Unlock(ctx); err != nil {
			return err
		}
	}
	if <-w.Done; w.Err != nil {
		return w.Err
	}
	if freed, err := prices.WriteLock().ForceUnlock(ctx); err != nil || !freed {
		return fmt.Errorf("ForceUnlock: %v, %v", freed, err)
	}
	return nil
}

// semaphoreLifeUnderACL has a permit of each kind taken back from a dead process while somebody waits, and changes their numbers.
func semaphoreLifeUnderACL(ctx context.Context, dial func() redis.UniversalClient) error {
	rdb := dial()
	defer rdb.Close()
	c, err := holdfast.New(rdb, holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	if err != nil {
		return err
	}
	defer c.Close()
	gpus, seats := c.Semaphore("gpus", holdfast.WithInitialPermits(1)), c.PermitSemaphore("seats", holdfast.WithInitialPermits(1))
	if err := c.Check(ctx); err != nil {
		return err
	}
	for _, p := range []fixture.Pool{gpus, seats} {
		if _, err := p.TryAcquire(ctx, 1, 0, 200*time.Millisecond); err != nil { // and never gives it back
			return err
		}
		h, err := p.TryAcquire(ctx, 1, time.Second, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(h.Extend(ctx, time.Minute), h.Unlock(ctx), p.AddPermits(ctx, 1)); err != nil {
			return err
		}
		if free, _, err := p.Permits(ctx); free != 2 || err != nil {
			return fmt.Errorf("%d free, %w", free, err)
		}
	}
	return seats.SetPermits(ctx, 3)
}

// latchLifeUnderACL has somebody wait for a latch that is counted down in both ways.
func latchLifeUnderACL(ctx context.Context, dial func() redis.UniversalClient) error {
	rdb := dial()
	defer rdb.Close()
	c, err := holdfast.New(rdb, holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	if err != nil {
		return err
	}
	defer c.Close()
	run := c.CountDownLatch("run")
	if err := c.Check(ctx); err != nil {
		return err
	}
	if _, err := run.TrySetCount(ctx, 2); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- run.Wait(ctx) }() // ends with ctx
	return errors.Join(run.CountDownOnce(ctx, "work"), run.CountDown(ctx), <-done)
}

// ownerUnderACL asks who has a lock.
func ownerUnderACL(ctx context.Context, dial func() redis.UniversalClient) error {
	rdb := dial()
	defer rdb.Close()
	c, err := holdfast.New(rdb)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.RLock("shop:orders").Do(ctx, func(ctx context.Context) error {
		_, err := holdfast.OwnerOf(ctx, c.RLock("shop:orders"))
		return err
	})
}

// The plain lock's ACL and the addition of that number are enough for a life, and nothing of the addition
// can be left out, but for the patterns of names with braces.
func testAddition(t *testing.T, number int, life func(ctx context.Context, dial func() redis.UniversalClient) error, plain []string, servers []*redistest.Server, dial func() redis.UniversalClient) {
	live := func(more []string) error {
		fixture.SetUser(t, servers, append(slices.Clone(plain), more...))
		for _, s := range servers { // what a life cut short has left
			if err := s.Do(t.Context(), "FLUSHALL").Err(); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
		defer cancel()
		return life(ctx, dial)
	}
	addition := fixture.DocumentedACL(t, number)
	if err := live(addition); err != nil {
		t.Fatalf("the ACL is not enough: %v", err)
	}
	for i, rule := range addition {
		if rule[0] != '+' && !strings.Contains(rule, "{") {
			continue
		}
		if live(slices.Delete(slices.Clone(addition), i, i+1)) == nil {
			t.Errorf("the right %s can be left out, the page says it is needed", rule)
		}
	}
}

// A name with a "{" of its own has a channel of the second pattern.
func TestDocumentedACLWithBraces(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		fixture.SetUser(t, []*redistest.Server{server}, fixture.DocumentedACL(t, 1))
		rdb := server.Client(t, func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
		c, err := holdfast.New(rdb)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		orders := c.RLock("shop:{42}")
		first, err := orders.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(100*time.Millisecond, func() { _ = first.Unlock(context.Background()) })
		start := time.Now()
		second, err := orders.TryLock(t.Context(), fixture.Timeout, 0)
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("woken after %v, want at once", took)
		}
		if err := second.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Some servers replay the append-only file with the default user's permissions. The
// documented line must disable that user without losing anything in a restart.
func TestDocumentedDefaultUserSurvivesARestart(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^user default .*$`).Find(page)
	users := filepath.Join(t.TempDir(), "users.acl")
	if err := os.WriteFile(users, fmt.Appendf(nil, "%s\nuser app on >x ~* &* +@all\n", line), 0o600); err != nil {
		t.Fatal(err)
	}
	server := redistest.Start(t, "--aclfile", users, "--appendonly", "yes", "--appendfsync", "always")
	if err := server.Do(t.Context(), "PING").Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
		t.Fatalf("default user with %q: got %v, want NOAUTH", line, err)
	}
	z := &fixture.Env{T: t}
	login := func(o *redis.Options) { o.Username, o.Password = "app", "x" }
	acquireAll := func(want error) {
		c, one := z.NewClient(server.Client(t, login)), holdfast.WithInitialPermits(1)
		for _, l := range []holdfast.Lock{
			c.RLock("plain"), c.FairLock("fair"), c.FencedLock("fenced"), c.ReadWriteLock("write").WriteLock(),
		} {
			_, err := l.TryLock(z.Ctx(), 0, time.Hour)
			z.WantError(l.Name(), err, want)
		}
		_, err := c.Semaphore("semaphore", one).TryAcquire(z.Ctx(), 1, 0, time.Hour)
		z.WantError("semaphore", err, want)
		_, err = c.PermitSemaphore("permits", one).TryAcquire(z.Ctx(), 1, 0, time.Hour)
		z.WantError("permits", err, want)
		if set, err := c.CountDownLatch("latch").TrySetCount(z.Ctx(), 1); set != (want == nil) || err != nil {
			t.Errorf("TrySetCount: got %v, %v, want %v", set, err, want == nil)
		}
	}

	acquireAll(nil)
	if err := server.Restart(); err != nil {
		t.Fatal(err)
	}
	rdb := server.Client(t, login) // Restart sees only NOAUTH, not LOADING
	redistest.Eventually(t, fixture.Timeout, "the data is loaded", func() bool { return rdb.DBSize(z.Ctx()).Err() == nil })
	acquireAll(holdfast.ErrNotAcquired)
}
