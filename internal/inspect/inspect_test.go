package inspect_test

import (
	"context"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const prefix = "shop[1]:" // must not be treated as a pattern

// user returns a holdfast client whose keys have the prefix.
func user(t *testing.T, rdb redis.UniversalClient) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, holdfast.WithNameMapper(func(name string) string { return prefix + name }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// hold acquires a lock until the test ends.
func hold(t *testing.T, ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	t.Helper()
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Unlock(context.Background()) })
	return h
}

// wait starts a caller that waits for a lock until the test ends.
func wait(t *testing.T, l holdfast.Lock) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		_, _ = l.Lock(ctx)
	}()
	t.Cleanup(func() { cancel(); <-done })
}

func one(t *testing.T, r *inspect.Reader, name string) inspect.Lock {
	t.Helper()
	locks, err := r.Locks(t.Context(), name)
	if err != nil || len(locks) != 1 {
		t.Fatalf("%s: got %v, %v, want one lock", name, locks, err)
	}
	return locks[0]
}

// Locks of every type are read correctly from a server, through Sentinel and from a
// cluster.
func TestLocksOfEveryKind(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) redis.UniversalClient{
		"single":   func(t *testing.T) redis.UniversalClient { return redistest.Start(t).Client(t) },
		"sentinel": func(t *testing.T) redis.UniversalClient { return redistest.StartSentinel(t, 1).Client(t) },
		"cluster":  func(t *testing.T) redis.UniversalClient { return redistest.StartCluster(t, 3, 0).Client(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb := connect(t)
			c, r := user(t, rdb), inspect.New(rdb, prefix)

			plain := hold(t, t.Context(), c.RLock("plain"), holdfast.WithLease(time.Minute))
			wantHeld(t, one(t, r, "plain"), inspect.Plain, plain, 1)
			hold(t, plain.Context(t.Context()), c.RLock("plain"), holdfast.WithLease(time.Minute))
			wantHeld(t, one(t, r, "plain"), inspect.Plain, plain, 2)
			wait(t, c.RLock("plain"))
			wantListeners(t, r, "plain", 1)
			for range 2 {
				wait(t, user(t, rdb).RLock("plain"))
			}
			redistest.Eventually(t, 10*time.Second, "three clients are queued", func() bool { return one(t, r, "plain").Queued == 3 })
			wantListeners(t, r, "plain", 3)

			multi := c.MultiLock(c.RLock("a"), c.RLock("b"))
			hold(t, t.Context(), multi)
			members, err := r.Locks(t.Context(), "a", "b", "nobody's")
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range []inspect.Kind{inspect.Plain, inspect.Plain, inspect.Free} {
				if members[i].Kind != want {
					t.Errorf("got %+v, want a %s lock", members[i], want)
				}
			}

			fair := hold(t, t.Context(), c.FairLock("fair"))
			wait(t, c.FairLock("fair"))
			redistest.Eventually(t, 10*time.Second, "one waits", func() bool { return len(one(t, r, "fair").Queue) == 1 })
			first := one(t, r, "fair").Queue[0].Owner
			wait(t, c.FairLock("fair"))
			redistest.Eventually(t, 10*time.Second, "two wait", func() bool { return len(one(t, r, "fair").Queue) == 2 })
			got := one(t, r, "fair")
			wantHeld(t, got, inspect.Fair, fair, 1)
			if got.Queue[0].Owner != first || got.Queue[1].Owner == first {
				t.Errorf("queue: got %+v, want %s before another one", got.Queue, first)
			}
			for _, place := range got.Queue {
				if place.TTL <= 0 || place.TTL > 15*time.Second {
					t.Errorf("a place is kept for %v, want up to 15s", place.TTL)
				}
			}
			wantListeners(t, r, "fair", 2)

			rdb.HSet(t.Context(), prefix+"user", "name", "Ann")
			all, err := r.List(t.Context(), "*")
			if err != nil {
				t.Fatal(err)
			}
			if got, want := namesOf(all), []string{"a", "b", "fair", "plain"}; !slices.Equal(got, want) {
				t.Errorf("list: got %q, want %q", got, want)
			}
		})
	}
}

func wantHeld(t *testing.T, got inspect.Lock, kind inspect.Kind, by holdfast.Hold, count int) {
	t.Helper()
	if want := []inspect.Holder{{Owner: by.Owner(), Count: count}}; got.Kind != kind || !reflect.DeepEqual(got.Holders, want) {
		t.Errorf("got %+v, want a %s lock of %+v", got, kind, want)
	}
	if got.TTL <= 0 || got.TTL > time.Minute {
		t.Errorf("%s: got a TTL of %v, want up to 1m", got.Name, got.TTL)
	}
}

func wantListeners(t *testing.T, r *inspect.Reader, name string, want int) {
	t.Helper()
	redistest.Eventually(t, 10*time.Second, "those who wait listen", func() bool {
		n, err := r.Subscribers(t.Context(), one(t, r, name))
		if err != nil || n[0] > want {
			t.Fatalf("%s: got %d listeners, %v, want %d", name, n, err, want)
		}
		return n[0] == want
	})
}

func namesOf(locks []inspect.Lock) (names []string) {
	for _, l := range locks {
		names = append(names, l.Name)
	}
	return names
}

// A quorum lock appears as a plain lock on each of its servers.
func TestAQuorumLockIsOnEachServer(t *testing.T) {
	t.Parallel()
	var members []holdfast.Lock
	var readers []*inspect.Reader
	var clients []*holdfast.Client
	for range 3 {
		rdb := redistest.Start(t).Client(t)
		c := user(t, rdb)
		members, readers, clients = append(members, c.RLock("orders")), append(readers, inspect.New(rdb, prefix)), append(clients, c)
	}
	hold(t, t.Context(), clients[0].RedLock(members...))
	held := 0
	for _, r := range readers {
		held += len(one(t, r, "orders").Holders)
	}
	if held < 2 {
		t.Errorf("got it on %d servers, want a majority of 3", held)
	}
}

// A permit ID has 16 bytes, which Redisson displays in hexadecimal.
const permitID = "0123456789abcdef"

// Semaphores and latches of Redisson and holdfast are recognized by their auxiliary keys
// or their subscribers. A bare integer could belong to any application.
func TestSemaphoresAndLatches(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) redis.UniversalClient{
		"miniredis": func(t *testing.T) redis.UniversalClient { return redistest.StartMiniredis(t).Client(t) },
		"single":    func(t *testing.T) redis.UniversalClient { return redistest.Start(t).Client(t) },
		"cluster":   func(t *testing.T) redis.UniversalClient { return redistest.StartCluster(t, 3, 0).Client(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb, ctx := connect(t), t.Context()
			r := inspect.New(rdb, prefix)
			until := func(d time.Duration) float64 { return float64(time.Now().Add(d).UnixMilli()) }
			for key, value := range map[string]int{"gpus": 1, "seats": 0, "{eu}:seats": 4, "import": 3, "visits": 17, "queue": 0, "done": 2} {
				rdb.Set(ctx, prefix+key, value, 0)
			}
			rdb.ZAdd(ctx, "holdfast_permits:{"+prefix+"gpus}", redis.Z{Score: until(time.Minute), Member: "billing-7:1/2"}, redis.Z{Score: until(-time.Minute), Member: "dead:1/1"})
			rdb.ZAdd(ctx, "{"+prefix+"seats}:timeout", redis.Z{Score: until(time.Minute), Member: permitID}, redis.Z{Score: 922337203685477, Member: "0123456789ABCDEF"})
			rdb.ZAdd(ctx, prefix+"{eu}:seats:timeout", redis.Z{Score: until(time.Minute), Member: permitID})
			rdb.ZAdd(ctx, "{"+prefix+"somebody's}:timeout", redis.Z{Score: 1, Member: "else"})
			rdb.ZAdd(ctx, "{elsewhere}:timeout", redis.Z{Score: 1, Member: permitID}) // without the prefix
			rdb.HSet(ctx, prefix+"prices", "mode", "read", "billing-7:1", 1)
			rdb.Incr(ctx, "holdfast_opened:{"+prefix+"done}")
			subscribe, publish := rdb.Subscribe, "classic"
			if _, ok := rdb.(*redis.ClusterClient); ok && rdb.PubSubShardChannels(ctx, "*").Err() == nil { // since Redis 7.0
				subscribe, publish = rdb.SSubscribe, "sharded"
			}
			for _, channel := range []string{"redisson_sc:{" + prefix + "queue}", "redisson_countdownlatch__channel__{" + prefix + "import}", "redisson_sc:{" + prefix + "unset}", "redisson_rwlock:{" + prefix + "prices}"} {
				sub := subscribe(ctx, channel)
				t.Cleanup(func() { _ = sub.Close() })
				if _, err := sub.Receive(ctx); err != nil {
					t.Fatalf("%s: %v", publish, err)
				}
			}

			number := func(n int64) *int64 { return &n }
			want := []inspect.Lock{
				{Name: "gpus", Kind: inspect.Semaphore, Value: number(2)},
				{Name: "import", Kind: inspect.Latch, Value: number(3)},
				{Name: "prices", Kind: inspect.ReadWrite, TTL: inspect.NoLease},
				{Name: "queue", Kind: inspect.Semaphore, Value: number(0)},
				{Name: "seats", Kind: inspect.Permits, Value: number(0)},
				{Name: "unset", Kind: inspect.Semaphore},
				{Name: "{eu}:seats", Kind: inspect.Permits, Value: number(4)},
			}
			all, err := r.List(ctx, "*")
			if err != nil {
				t.Fatal(err)
			}
			for i := range all {
				for _, h := range all[i].Holders {
					t.Logf("%s: %+v", all[i].Name, h)
				}
			}
			holders := map[string][]inspect.Holder{}
			for i := range all {
				holders[all[i].Name], all[i].Holders = all[i].Holders, nil
			}
			if !reflect.DeepEqual(all, want) {
				t.Errorf("list: got %+v, want %+v", all, want)
			}
			if got := holders["gpus"]; len(got) != 2 || got[0] != (inspect.Holder{Owner: "dead:1", Count: 1}) || got[1].Owner != "billing-7:1" || got[1].Count != 2 || got[1].Left <= 50*time.Second {
				t.Errorf("gpus: got %+v, want a dead holder of one permit, and one of two for a minute", got)
			}
			if got := holders["seats"]; len(got) != 2 || got[0].Owner != "30313233343536373839616263646566" || got[0].Left <= 50*time.Second || got[1].Left != inspect.NoLease {
				t.Errorf("seats: got %+v, want a permit for a minute and one for ever", got)
			}
			if some, err := r.List(ctx, "?ea[a-t]s*"); err != nil || !slices.Equal(namesOf(some), []string{"seats"}) {
				t.Errorf("list of a pattern: got %q, %v, want seats", namesOf(some), err)
			}

			shown, err := r.Locks(ctx, "visits", "done", "import", "nothing", "somebody's")
			if err == nil {
				err = r.Count(ctx, shown)
			}
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range []inspect.Lock{
				{Name: "visits", Kind: inspect.Number, Value: number(17)}, {Name: "done", Kind: inspect.Latch, Value: number(2)},
				{Name: "import", Kind: inspect.Latch, Value: number(3)}, {Name: "nothing", Kind: inspect.Free}, {Name: "somebody's", Kind: inspect.Free},
			} {
				if !reflect.DeepEqual(shown[i], want) {
					t.Errorf("got %+v, want %+v", shown[i], want)
				}
			}
			if n, err := r.Subscribers(ctx, append(shown, all...)...); err != nil || !slices.Equal(n, []int{0, 0, 1, 0, 0, 0, 1, 1, 1, 0, 1, 0}) {
				t.Errorf("listeners: got %v, %v", n, err)
			}
		})
	}
}

// The values of a hash are read only if it may be a lock.
func TestLargeValuesStayWhereTheyAre(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	ctx, large := t.Context(), strings.Repeat("x", 1<<20)
	rdb.HSet(ctx, "basket:1", "json", large)
	rdb.HSet(ctx, "basket:2", "user:17", large)
	rdb.HSet(ctx, "orders", "billing-7:1", 1)
	sent := func() int {
		text := rdb.Info(ctx, "stats").Val()
		n, err := strconv.Atoi(regexp.MustCompile(`total_net_output_bytes:(\d+)`).FindStringSubmatch(text)[1])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := sent()
	locks, err := inspect.New(rdb, "").List(ctx, "*")
	if err != nil || !slices.Equal(namesOf(locks), []string{"orders"}) {
		t.Errorf("got %q, %v, want orders", namesOf(locks), err)
	}
	if got := sent() - before; got > 1<<16 {
		t.Errorf("Redis sent %d bytes for one lock", got)
	}
}

// PUBSUB CHANNELS visits all channels in one step, so it is skipped if there are many.
func TestManyChannelsAreLeftAlone(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, ctx := s.Client(t), t.Context()
	list := func() []string {
		locks, err := inspect.New(rdb, "").List(ctx, "*")
		if err != nil {
			t.Fatal(err)
		}
		return namesOf(locks)
	}
	channels := []string{"redisson_sc:{gpus}"}
	sub := rdb.Subscribe(ctx, channels...)
	t.Cleanup(func() { _ = sub.Close() })
	redistest.Eventually(t, 10*time.Second, "the semaphore is listed", func() bool { return slices.Equal(list(), []string{"gpus"}) })
	for i := range 5000 {
		channels = append(channels, fmt.Sprint("redisson_lock__channel:{orders:", i, "}"))
	}
	if err := sub.Subscribe(ctx, channels...); err != nil {
		t.Fatal(err)
	}
	redistest.Eventually(t, 10*time.Second, "all are there", func() bool { return len(rdb.PubSubChannels(ctx, "*").Val()) == len(channels) })
	s.Do(ctx, "CONFIG", "RESETSTAT")
	if got := list(); len(got) > 0 || strings.Contains(rdb.Info(ctx, "commandstats").Val(), "channels") {
		t.Errorf("got %q, want nobody to go through the channels", got)
	}
}

// A name whose auxiliary keys would be in another slot can still be read.
func TestNamesThatEndInTwoSlots(t *testing.T) {
	t.Parallel()
	rdb := redistest.StartCluster(t, 3, 0).Client(t)
	rdb.HSet(t.Context(), "a{b", "billing-7:1", 1)
	rdb.Set(t.Context(), "a{c", 3, 0)
	r := inspect.New(rdb, "")
	if locks, err := r.List(t.Context(), "*"); err != nil || !slices.Equal(namesOf(locks), []string{"a{b"}) {
		t.Errorf("got %q, %v, want a{b", namesOf(locks), err)
	}
	locks, err := r.Locks(t.Context(), "a{c")
	if err == nil {
		err = r.Count(t.Context(), locks)
	}
	if err != nil || locks[0].Kind != inspect.Number {
		t.Errorf("got %+v, %v, want a number", locks, err)
	}
}

// Matches agrees with Redis.
func TestPatterns(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	names := []string{"a", "ab", "abc", "b", "a*c", "a?c", "[a]", "a-c", "a]c", `a\c`, "", "äb", "aXbXc", "^a", "a\nc"}
	for _, name := range names {
		rdb.Set(t.Context(), name, 1, 0)
	}
	for _, pattern := range []string{
		"*", "a*", "*c", "a?c", "a\\*c", "[ab]", "[a-c]*", "[^a]*", "[^a]", "a[]]c", "a[*]c", "\\[a\\]", "?b", "??b", "a*b*c", "", "[", "a[", "a\\", "[c-a]", "[a\\]]*", "**b**", "a[^b]c", "[a-]*", "\\^a",
	} {
		want := rdb.Keys(t.Context(), pattern).Val()
		slices.Sort(want)
		var got []string
		for _, name := range names {
			if inspect.Matches(pattern, name) {
				got = append(got, name)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", pattern, got, want)
		}
	}
}

// Keys written by other programs are classified by their contents.
func TestRawKeys(t *testing.T) {
	t.Parallel()
	for name, backend := range map[string]redistest.Backend{
		"redis": redistest.Start(t), "miniredis": redistest.StartMiniredis(t),
	} {
		rdb := backend.Client(t)
		ctx, r := t.Context(), inspect.New(rdb, "")
		rdb.HSet(ctx, "immortal", "a:1", 3)
		rdb.Set(ctx, "text", "a:1", 0)
		rdb.HSet(ctx, "object", "a:1", "x")
		rdb.HSet(ctx, "half", "a:1", 1, "mode", "read")
		rdb.RPush(ctx, "redisson_lock_queue:{left}", "dead:1")
		rdb.ZAdd(ctx, "redisson_lock_timeout:{left}", redis.Z{Score: 1000, Member: "dead:1"})
		for _, want := range []inspect.Lock{
			{Name: "immortal", Kind: inspect.Plain, Holders: []inspect.Holder{{Owner: "a:1", Count: 3}}, TTL: inspect.NoLease},
			{Name: "text", Kind: inspect.Other},
			{Name: "object", Kind: inspect.Other},
			{Name: "half", Kind: inspect.ReadWrite, Holders: []inspect.Holder{{Owner: "a:1", Count: 1}}, TTL: inspect.NoLease},
			{Name: "nothing", Kind: inspect.Free},
			{Name: "left", Kind: inspect.Fair, Queue: []inspect.QueueEntry{{Owner: "dead:1"}}},
		} {
			if got := one(t, r, want.Name); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", name, got, want)
			}
		}
	}
}

// Only 1,000 readers are returned, with the number of the rest. A large hash that merely
// has a mode field is not a lock.
func TestManyReaders(t *testing.T) {
	t.Parallel()
	for name, backend := range map[string]redistest.Backend{
		"redis": redistest.Start(t), "miniredis": redistest.StartMiniredis(t),
	} {
		rdb := backend.Client(t)
		ctx, r := t.Context(), inspect.New(rdb, "")
		for _, n := range []int{999, 1000, 1001, 3000} {
			key := fmt.Sprint("catalog:", n)
			for i := range n {
				rdb.HSet(ctx, key, "mode", "read", fmt.Sprint("shop-1:", i), 1)
				rdb.HSet(ctx, "settings", "mode", "read", fmt.Sprint("colour ", i), 1)
			}
			got := one(t, r, key)
			if got.Kind != inspect.ReadWrite || len(got.Holders) != min(n, 1000) || got.Omitted != max(0, n-1000) {
				t.Errorf("%s, %d readers: got kind %s, %d holders and %d more", name, n, got.Kind, len(got.Holders), got.Omitted)
			}
		}
		if got := one(t, r, "settings"); got.Kind != inspect.Other {
			t.Errorf("%s: got %s, want no lock", name, got.Kind)
		}
		if all, err := r.List(ctx, "*"); err != nil || len(all) != 4 {
			t.Errorf("%s: list: got %d, %v, want 4", name, len(all), err)
		}
	}
}

func TestTextIsSafeInATerminal(t *testing.T) {
	for name, want := range map[string]string{
		`orders:42`: `orders:42`, `say "hi"`: `say "hi"`, "Bücher": "Bücher", `a\b`: `a\b`, `a\x1b\"b"`: `a\x1b\"b"`, "a\\\n": `a\\\n`,
		"\x1b[2Jgone": `\x1b[2Jgone`, "a\nb": `a\nb`, "a\u202eb": `a\u202eb`, "\xff": `\xff`,
	} {
		if got := inspect.Text(name); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}

func FuzzUnescapeReversesText(f *testing.F) {
	for _, name := range []string{"a\tb", "\xff\x00ü", " ", "  a\\ ", "\\\"\n", "a\u202e\u0085'"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		text := inspect.Text(name)
		if got, ok := inspect.Unescape(text); text != name && (!ok || got != name) {
			t.Errorf("%s: got %q, %v, want %q", text, got, ok, name)
		}
	})
}
