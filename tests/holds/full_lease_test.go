package holds

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A leased is a lock of one kind on real servers, with the keys that it has on each of them.
type leased struct {
	kind    string
	servers int
	keys    []string
	lock    func(c []*holdfast.Client) holdfast.Lock
}

var leasedKinds = []leased{
	{"plain", 1, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock { return c[0].RLock("orders") }},
	{"fair", 1, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock { return c[0].FairLock("orders") }},
	{"multi", 1, []string{"orders", "stock"}, func(c []*holdfast.Client) holdfast.Lock {
		return c[0].MultiLock(c[0].RLock("orders"), c[0].RLock("stock"))
	}},
	{"multi of a plain and a fair lock on two servers", 2, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock {
		return c[0].MultiLock(c[0].RLock("orders"), c[1].FairLock("orders"))
	}},
	{"quorum", 3, []string{"orders"}, quorumOf},
	{"multi with a quorum lock", 3, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock { return c[0].MultiLock(quorumOf(c)) }},
}

func quorumOf(c []*holdfast.Client) holdfast.Lock {
	return c[0].RedLock(c[0].RLock("orders"), c[1].RLock("orders"), c[2].RLock("orders"))
}

// A scene is a lock and what its servers tell.
type leaseScene struct {
	*testing.T
	lock    holdfast.Lock
	servers []*redis.Client
	keys    []string
}

func (l leased) scene(t *testing.T) *leaseScene {
	t.Helper()
	s := &leaseScene{T: t, keys: l.keys}
	var clients []*holdfast.Client
	for range l.servers {
		server := redistest.Start(t)
		rdb := server.Client(t)
		s.servers = append(s.servers, rdb)
		c, err := holdfast.New(server.Client(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		clients = append(clients, c)
	}
	s.lock = l.lock(clients)
	if _, err := s.lock.IsLocked(t.Context()); err != nil { // from here on nobody dials
		t.Fatal(err)
	}
	return s
}

func (s *leaseScene) each(deed func(rdb *redis.Client, key string)) {
	for _, rdb := range s.servers {
		for _, key := range s.keys {
			deed(rdb, key)
		}
	}
}

// "Once an hour" means an hour: the hold ends with its trust window, and Redis keeps the lock for what was asked.
func TestALeaseOfItsOwnIsKeptInFull(t *testing.T) {
	t.Parallel()
	const lease = 5 * time.Second // of which the window's margin is 50 ms
	for _, kind := range leasedKinds {
		redistest.RunVirtual(t, kind.kind, func(t *testing.T) {
			s := kind.scene(t)
			start := time.Now()
			h, err := s.lock.TryLock(t.Context(), 0, lease)
			if err != nil {
				t.Fatal(err)
			}
			redistest.Await(t, lease-10*time.Millisecond, "the end of the trust window", h.Done())
			fixture.WantError(t, "Err", h.Err(), holdfast.ErrLost)
			time.Sleep(time.Until(start.Add(lease - time.Millisecond)))
			s.each(func(rdb *redis.Client, key string) {
				if rdb.Exists(t.Context(), key).Val() != 1 {
					t.Errorf("%s was free after %v, want %v", key, time.Since(start), lease)
				}
			})
			s.each(func(rdb *redis.Client, key string) { redistest.AwaitCleanup(t, rdb, key) })
		})
	}
}
