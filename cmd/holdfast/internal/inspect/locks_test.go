package inspect_test

import (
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
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// On a server, Sentinel and a cluster, the reader reports the holder, hold count, TTL,
// queue and subscribers of plain and fair locks. The members of a multi lock appear as
// plain locks. List returns the locks in order, and omits an application's hash.
func TestReaderReportsHoldersQueuesAndSubscribers(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) redis.UniversalClient{
		"single":   func(t *testing.T) redis.UniversalClient { return redistest.Start(t).Client(t) },
		"sentinel": func(t *testing.T) redis.UniversalClient { return redistest.StartSentinel(t, 1).Client(t) },
		"cluster":  func(t *testing.T) redis.UniversalClient { return redistest.StartCluster(t, 3, 0).Client(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb := connect(t)
			c, r := newClient(t, rdb), inspect.New(rdb, prefix)

			plain := hold(t, t.Context(), c.RLock("plain"), holdfast.WithLease(time.Minute))
			wantHeld(t, readLock(t, r, "plain"), inspect.Plain, plain, 1)
			hold(t, plain.Context(t.Context()), c.RLock("plain"), holdfast.WithLease(time.Minute))
			wantHeld(t, readLock(t, r, "plain"), inspect.Plain, plain, 2)
			startWaiter(t, c.RLock("plain"))
			wantSubscribers(t, r, "plain", 1)
			for range 2 {
				startWaiter(t, newClient(t, rdb).RLock("plain"))
			}
			redistest.Eventually(t, 10*time.Second, "three clients are queued", func() bool { return readLock(t, r, "plain").Queued == 3 })
			wantSubscribers(t, r, "plain", 3)

			multi := c.MultiLock(c.RLock("a"), c.RLock("b"))
			hold(t, t.Context(), multi)
			members, err := r.Locks(t.Context(), "a", "b", "unused")
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range []inspect.Kind{inspect.Plain, inspect.Plain, inspect.Free} {
				if members[i].Kind != want {
					t.Errorf("got %+v, want a %s lock", members[i], want)
				}
			}

			fair := hold(t, t.Context(), c.FairLock("fair"))
			startWaiter(t, c.FairLock("fair"))
			redistest.Eventually(t, 10*time.Second, "one waiter is queued", func() bool { return len(readLock(t, r, "fair").Queue) == 1 })
			first := readLock(t, r, "fair").Queue[0].Owner
			startWaiter(t, c.FairLock("fair"))
			redistest.Eventually(t, 10*time.Second, "two waiters are queued", func() bool { return len(readLock(t, r, "fair").Queue) == 2 })
			got := readLock(t, r, "fair")
			wantHeld(t, got, inspect.Fair, fair, 1)
			if got.Queue[0].Owner != first || got.Queue[1].Owner == first {
				t.Errorf("queue: got %+v, want %s before another one", got.Queue, first)
			}
			for _, entry := range got.Queue {
				if entry.TTL <= 0 || entry.TTL > 15*time.Second {
					t.Errorf("TTL of a queue entry: got %v, want up to 15s", entry.TTL)
				}
			}
			wantSubscribers(t, r, "fair", 2)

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

func wantSubscribers(t *testing.T, r *inspect.Reader, name string, want int) {
	t.Helper()
	redistest.Eventually(t, 10*time.Second, "the waiters have subscribed", func() bool {
		n, err := r.Subscribers(t.Context(), readLock(t, r, name))
		if err != nil || n[0] > want {
			t.Fatalf("%s: got %d subscribers, %v, want %d", name, n, err, want)
		}
		return n[0] == want
	})
}

// The reader sees the holder of a quorum lock on at least two of its three servers.
func TestAQuorumLockIsOnAMajorityOfServers(t *testing.T) {
	t.Parallel()
	var members []holdfast.Lock
	var readers []*inspect.Reader
	var clients []*holdfast.Client
	for range 3 {
		rdb := redistest.Start(t).Client(t)
		c := newClient(t, rdb)
		members, readers, clients = append(members, c.RLock("orders")), append(readers, inspect.New(rdb, prefix)), append(clients, c)
	}
	hold(t, t.Context(), clients[0].RedLock(members...))
	held := 0
	for _, r := range readers {
		held += len(readLock(t, r, "orders").Holders)
	}
	if held < 2 {
		t.Errorf("got it on %d servers, want a majority of 3", held)
	}
}

// The values of a hash are read only if it may be a lock.
func TestListDoesNotTransferLargeValues(t *testing.T) {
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
		t.Errorf("got %d bytes from Redis for one lock, want at most 64 KiB", got)
	}
}

// A name whose auxiliary keys would be in another slot can still be read.
func TestReaderHandlesNamesWhoseKeysSpanSlots(t *testing.T) {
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

// A hash of owners and counts is a lock even without a TTL, and a mode field makes it a
// read/write lock. A string or another hash is no lock. A leftover queue alone is a fair
// lock without a holder.
func TestReaderClassifiesForeignKeysByTheirContents(t *testing.T) {
	t.Parallel()
	for name, backend := range map[string]redistest.Backend{
		"redis": redistest.Start(t), "miniredis": redistest.StartMiniredis(t),
	} {
		rdb := backend.Client(t)
		ctx, r := t.Context(), inspect.New(rdb, "")
		rdb.HSet(ctx, "permanent", "a:1", 3)
		rdb.Set(ctx, "text", "a:1", 0)
		rdb.HSet(ctx, "object", "a:1", "x")
		rdb.HSet(ctx, "half", "a:1", 1, "mode", "read")
		rdb.RPush(ctx, "redisson_lock_queue:{left}", "dead:1")
		rdb.ZAdd(ctx, "redisson_lock_timeout:{left}", redis.Z{Score: 1000, Member: "dead:1"})
		for _, want := range []inspect.Lock{
			{Name: "permanent", Kind: inspect.Plain, Holders: []inspect.Holder{{Owner: "a:1", Count: 3}}, TTL: inspect.NoLease},
			{Name: "text", Kind: inspect.Other},
			{Name: "object", Kind: inspect.Other},
			{Name: "half", Kind: inspect.ReadWrite, Holders: []inspect.Holder{{Owner: "a:1", Count: 1}}, TTL: inspect.NoLease},
			{Name: "nothing", Kind: inspect.Free},
			{Name: "left", Kind: inspect.Fair, Queue: []inspect.QueueEntry{{Owner: "dead:1"}}},
		} {
			if got := readLock(t, r, want.Name); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", name, got, want)
			}
		}
	}
}

// Only 1,000 readers are returned, with the number of the rest. A large hash that merely
// has a mode field is not a lock.
func TestReaderReturnsAtMost1000Holders(t *testing.T) {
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
			got := readLock(t, r, key)
			if got.Kind != inspect.ReadWrite || len(got.Holders) != min(n, 1000) || got.Omitted != max(0, n-1000) {
				t.Errorf("%s, %d readers: got kind %s, %d holders and %d more", name, n, got.Kind, len(got.Holders), got.Omitted)
			}
		}
		if got := readLock(t, r, "settings"); got.Kind != inspect.Other {
			t.Errorf("%s: got %s, want no lock", name, got.Kind)
		}
		if all, err := r.List(ctx, "*"); err != nil || len(all) != 4 {
			t.Errorf("%s: list: got %d, %v, want 4", name, len(all), err)
		}
	}
}
