package inspect_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A permit ID has 16 bytes, which Redisson displays in hexadecimal.
const permitID = "0123456789abcdef"

// Semaphores and latches of Redisson and holdfast are recognized by their auxiliary keys
// or their subscribers. A bare integer could belong to any application. List omits it and
// foreign keys, applies the prefix and the pattern, and reports free permits, holders and
// leases. Locks and Count classify single names, and Subscribers counts their waiters.
func TestReaderRecognizesSemaphoresAndLatches(t *testing.T) {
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
			rdb.ZAdd(ctx, "{"+prefix+"foreign}:timeout", redis.Z{Score: 1, Member: "else"})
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
				t.Errorf("seats: got %+v, want a permit for a minute and one without a lease", got)
			}
			if some, err := r.List(ctx, "?ea[a-t]s*"); err != nil || !slices.Equal(namesOf(some), []string{"seats"}) {
				t.Errorf("list of a pattern: got %q, %v, want seats", namesOf(some), err)
			}

			shown, err := r.Locks(ctx, "visits", "done", "import", "nothing", "foreign")
			if err == nil {
				err = r.Count(ctx, shown)
			}
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range []inspect.Lock{
				{Name: "visits", Kind: inspect.Number, Value: number(17)}, {Name: "done", Kind: inspect.Latch, Value: number(2)},
				{Name: "import", Kind: inspect.Latch, Value: number(3)}, {Name: "nothing", Kind: inspect.Free}, {Name: "foreign", Kind: inspect.Free},
			} {
				if !reflect.DeepEqual(shown[i], want) {
					t.Errorf("got %+v, want %+v", shown[i], want)
				}
			}
			if n, err := r.Subscribers(ctx, append(shown, all...)...); err != nil || !slices.Equal(n, []int{0, 0, 1, 0, 0, 0, 1, 1, 1, 0, 1, 0}) {
				t.Errorf("subscribers: got %v, %v, want one for each subscribed channel", n, err)
			}
		})
	}
}

// PUBSUB CHANNELS blocks the server while it visits all channels. With thousands of them,
// List omits a semaphore that only a subscription reveals.
func TestListSkipsChannelsIfThereAreTooMany(t *testing.T) {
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
	redistest.Eventually(t, 10*time.Second, "all channels are subscribed", func() bool { return len(rdb.PubSubChannels(ctx, "*").Val()) == len(channels) })
	s.Do(ctx, "CONFIG", "RESETSTAT")
	if got := list(); len(got) > 0 || strings.Contains(rdb.Info(ctx, "commandstats").Val(), "channels") {
		t.Errorf("got %q, want no locks and no PUBSUB CHANNELS", got)
	}
}
