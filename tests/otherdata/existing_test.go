package otherdata

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestForceUnlockRefusesData(t *testing.T) {
	forEachKind(t, func(z env) {
		for _, data := range []hash{
			user, {"sku:17": "2"}, {"name": "Ada"}, {"order:1736337600000000": "paid"},
			{"mode": "dark"}, {"mode": "read", "path": "/a"}, {"mode": "write", "sku:17": "2"},
		} {
			for _, ttl := range []time.Duration{0, 20 * time.Second} {
				z.store(data, ttl)
				_, err := z.Lock.ForceUnlock(z.Ctx())
				z.WantAdvice(fmt.Sprint("ForceUnlock of ", data), err, "other data")
				z.wantData(data, ttl)
				z.clear()
			}
		}
		z.Exec("SET", key, "text")
		_, err := z.Lock.ForceUnlock(z.Ctx())
		z.WantAdvice("ForceUnlock of a string", err, "other data")
	})
}

func TestForceUnlockOwnerRefusesAFieldOfTheApplication(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"plain", "fair", "read", "write"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, data := newEnv(t), hash{"sku:17": "2"}
			l := kinds[name](z.Client)
			z.store(data, time.Minute)
			_, err := holdfast.ForceUnlockOwner(z.Ctx(), l, "sku:17")
			z.WantAdvice("ForceUnlockOwner", err, "other data")
			z.wantData(data, time.Minute)
		})
	}
}

func TestForceUnlockRecognizesEveryOwner(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newEnv(t)
		readers := hash{"mode": "read"}
		for i := range 2000 {
			readers[fmt.Sprint(java, ":", i)] = "1"
		}
		for i, test := range []struct {
			kind   string
			fields hash
			ttl    time.Duration
		}{
			{"plain", hash{java + ":1": "3"}, lease},
			{"plain", hash{java + ":-7": "1"}, 0},
			{"fair", hash{"billing-7.eu_1:2128685551329806": "1"}, 0},
			{"fenced", hash{"billing:2128685551": "1"}, lease}, // of an earlier version
			{"write", hash{"mode": "write", java + ":1:write": "1", java + ":1": "2"}, lease},
			{"read", readers, lease},
		} {
			z.store(test.fields, test.ttl)
			if freed, err := kinds[test.kind](z.Client).ForceUnlock(z.Ctx()); !freed || err != nil || z.Exists(key) {
				t.Errorf("lock %d: got %v, %v, want it freed", i, freed, err)
			}
			z.clear()
		}
		z.MustUnlock(z.MustLock(z.DirectClient(holdfast.WithClientID("a")).RLock(key), holdfast.WithMinHold(time.Minute)))
		if freed, err := z.Lock.ForceUnlock(z.Ctx()); !freed || err != nil {
			t.Errorf("a placeholder: got %v, %v, want it freed", freed, err)
		}
	})
}

// The minimal ACL lacks HKEYS, so only the TTL or a named owner identifies a lock.
func TestForceUnlockWithTheMinimalACL(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, data := newEnv(t), hash{"sku:17": "2"}
		l := z.restrictedClient(fixture.ServerACL).RLock(key)
		z.store(hash{fixture.JavaOwner: "1"}, lease)
		if freed, err := l.ForceUnlock(z.Ctx()); !freed || err != nil {
			t.Errorf("a lock: got %v, %v, want it freed", freed, err)
		}
		z.store(hash{fixture.JavaOwner: "1"}, 0)
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), l, fixture.JavaOwner); !freed || err != nil {
			t.Errorf("a lock without a TTL: got %v, %v, want it freed", freed, err)
		}
		z.store(data, 0)
		_, err := l.ForceUnlock(z.Ctx())
		z.WantAdvice("ForceUnlock", err, "other data", "HKEYS")
		z.store(data, lease)
		_, err = holdfast.ForceUnlockOwner(z.Ctx(), l, "sku:17")
		z.WantAdvice("ForceUnlockOwner", err, "other data")
		z.wantData(data, lease)
	})
}

func TestAReaderDoesNotJoinDataWithAMode(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, large := newEnv(t), hash{"mode": "read"}
		for i := range 100 {
			large[fmt.Sprint("sku:", i)] = "1"
		}
		hashes := []hash{{"mode": "dark"}, {"mode": "read", "path": "/a"}}
		if major, _ := z.Server.Version(); major >= 7 {
			hashes = append(hashes, large)
		}
		for _, data := range hashes {
			for _, ttl := range []time.Duration{0, 20 * time.Second} {
				z.store(data, ttl)
				_, err := kinds["read"](z.Client).TryLock(z.Ctx(), 0, 0)
				z.WantAdvice("a reader", err, "other data")
				z.wantData(data, ttl)
				z.clear()
			}
		}
	})
}

func TestAWriterDoesNotWaitForDataWithAMode(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newEnv(t)
		z.store(hash{"mode": "read", "path": "/a"}, 0)
		_, err := kinds["write"](z.Client).TryLock(z.Ctx(), time.Second, 0)
		z.WantAdvice("a writer", err, "other data")
	})
}

// Readers check the hash in each turn. That must cost the same for any number of them, and
// must not fill ACL LOG.
func TestTheCheckOfAReadersTurnIsSmall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newEnv(t)
		for _, c := range []*holdfast.Client{z.Client, z.restrictedClient(fixture.ServerACL, fixture.ReadWriteLockACL)} {
			for _, n := range []int{30, 90} {
				readers := hash{"mode": "read"}
				for i := range n {
					readers[fmt.Sprint("billing:", 2128685551329806+i)] = "1"
				}
				z.store(readers, time.Hour)
				z.Exec("CONFIG", "RESETSTAT")
				z.MustUnlock(z.MustLock(kinds["read"](c)))
				var calls int
				_, stats, _ := strings.Cut(z.admin.Info(z.Ctx(), "commandstats").Val(), "cmdstat_hget:calls=")
				if _, err := fmt.Sscanf(stats, "%d", &calls); err != nil || calls > 15 {
					t.Errorf("%d readers: got %d calls of HGET, %v, want at most 15", n, calls, err)
				}
				z.clear()
			}
		}
		if log := fmt.Sprint(z.admin.Do(z.Ctx(), "ACL", "LOG").Val()); strings.Contains(log, "hrandfield") {
			t.Errorf("got %s, want no denial of HRANDFIELD", log)
		}
	})
}
