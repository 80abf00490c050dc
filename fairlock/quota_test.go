package fairlock

import (
	"fmt"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// The score of Redisson's first waiter does not tell its quota: a tryLock(3 s) that has just
// come, and a lock() that came 297 seconds ago, leave the same keys if the holder renews the
// lock. No score of ours is right behind both: one that a living waiter outlives the second
// with stops Redisson's next one for minutes if ours has died behind the first.
func TestTheFirstQuotaIsNotTold(t *testing.T) {
	mini := miniredis.RunT(t)
	mini.ClockTTL(true)
	rdb := redis.NewClient(&redis.Options{Addr: mini.Addr()})
	t.Cleanup(func() { _ = rdb.Close() })
	r := raw{t, rdb}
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
	tries := func(who string, quota int64) bool { return redisson(redissonTries, 30000, who, now, quota) }
	unlocks := func(who string) { redisson(redissonReleases, who, now, channelPrefix(key), tell) }
	waitsSince := func(ms, quota int64) string {
		r.do("FLUSHALL")
		at(-ms)
		r.do("HSET", key, holder, 1)
		r.do("PEXPIRE", key, 30000)
		tries(j, quota)
		for ; ms >= 0; ms -= 9000 { // 297 is 33 times 9
			at(-ms)
			r.do("PEXPIRE", key, 30000)
		}
		return fmt.Sprint(r.do("PTTL", key), r.dump())
	}
	if fresh, old := waitsSince(0, 3000), waitsSince(297_000, 300_000); fresh != old {
		t.Errorf("got %s\nand %s, want the same", fresh, old)
	}
	for _, kept := range []int64{2000, 5000, 17000, 100_000, 300_000, 302_000} {
		ours := func() {
			r.do("RPUSH", list, a)
			r.do("ZADD", zset, now+kept, a)
			tries(last, 300_000)
		}
		waitsSince(0, 3000)
		ours() // and dies
		at(3000)
		redisson(redissonAbandons, j, 3000)
		unlocks(holder)
		stops := int64(0)
		for ; !tries(last, 300_000); stops += 500 {
			at(3000 + stops)
		}
		waitsSince(297_000, 300_000)
		ours() // and lives
		at(500)
		unlocks(holder)
		tries(j, 300_000)
		unlocks(j)
		stays := rdb.LPos(r.ctx(), list, a, redis.LPosArgs{}).Err() == nil
		t.Logf("kept for %d s: the dead one stops Redisson's next for %d s; the living one keeps its place: %v", kept/1000, stops/1000, stays)
		if stays && stops < 60_000 {
			t.Errorf("a place of %d ms is right behind both", kept)
		}
	}
}
