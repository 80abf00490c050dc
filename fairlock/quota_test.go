package fairlock

import (
	"fmt"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// This test demonstrates a known limit. If the holder renews the lock, a Redisson head
// that has just called tryLock(3 s) and one that called lock() 297 s ago leave identical
// keys. An expiry that keeps a live holdfast waiter queued behind the second lets a dead
// one behind the first block the next Redisson waiter for minutes.
func TestNoEntryExpirySuitsBothQuotasThatRedissonsHeadMayHave(t *testing.T) {
	mini := miniredis.RunT(t)
	mini.ClockTTL(true)
	rdb := redis.NewClient(&redis.Options{Addr: mini.Addr()})
	t.Cleanup(func() { _ = rdb.Close() })
	r := fixture{t, rdb}
	const holder, last = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:1", "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:99"
	var now int64
	at := func(ms int64) { now = 1_800_000_000_000 + ms; mini.SetTime(time.UnixMilli(now)) }
	redisson := func(s *redis.Script, args ...any) bool {
		n, err := s.Run(r.ctx(), rdb, []string{key, keys.Queue(key), keys.Timeout(key)}, args...).Int64()
		if err != nil {
			t.Fatal(err)
		}
		return n == 1
	}
	tryAcquire := func(owner string, quota int64) bool { return redisson(redissonAcquire, 30000, owner, now, quota) }
	unlock := func(owner string) { redisson(redissonRelease, owner, now, channelPrefix(key), publishToList) }
	setUpWaiter := func(ms, quota int64) string {
		r.do("FLUSHALL")
		at(-ms)
		r.do("HSET", key, holder, 1)
		r.do("PEXPIRE", key, 30000)
		tryAcquire(j, quota)
		for ; ms >= 0; ms -= 9000 { // 297 is 33 times 9
			at(-ms)
			r.do("PEXPIRE", key, 30000)
		}
		return fmt.Sprint(r.do("PTTL", key), r.dump())
	}
	if fresh, old := setUpWaiter(0, 3000), setUpWaiter(297_000, 300_000); fresh != old {
		t.Errorf("got %s\nand %s, want the same", fresh, old)
	}
	for _, expiry := range []int64{2000, 5000, 17000, 100_000, 300_000, 302_000} {
		enqueueOurs := func() {
			r.do("RPUSH", list, a)
			r.do("ZADD", zset, now+expiry, a)
			tryAcquire(last, 300_000)
		}
		setUpWaiter(0, 3000)
		enqueueOurs() // this waiter dies
		at(3000)
		redisson(redissonAbandon, j, 3000)
		unlock(holder)
		blocked := int64(0)
		for ; !tryAcquire(last, 300_000); blocked += 500 {
			at(3000 + blocked)
		}
		setUpWaiter(297_000, 300_000)
		enqueueOurs() // this waiter stays alive
		at(500)
		unlock(holder)
		tryAcquire(j, 300_000)
		unlock(j)
		keepsEntry := rdb.LPos(r.ctx(), list, a, redis.LPosArgs{}).Err() == nil
		t.Logf("expiry %d s: a dead waiter blocks Redisson for %d s; a live waiter keeps its entry: %v", expiry/1000, blocked/1000, keepsEntry)
		if keepsEntry && blocked < 60_000 {
			t.Errorf("got an expiry of %d ms that suits both quotas, want none", expiry)
		}
	}
}
