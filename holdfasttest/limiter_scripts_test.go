package holdfasttest_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// miniredis has its own Lua interpreter and commands. Each scenario takes another path
// through the rate limiter's scripts, and must give the same results on both servers.
func TestRateLimiterScriptsRunAsOnRedis(t *testing.T) {
	t.Parallel()
	for name, scenario := range limiterScenarios {
		virtual(t, name+" in memory", func(t *testing.T) {
			client := holdfasttest.NewClient(t)
			scenario(t, client, holdfasttest.NewPeer(t, client))
		})
		redistest.RunVirtual(t, name+" on Redis", func(t *testing.T) {
			rdb := redistest.Start(t).Client(t)
			var clients [2]*holdfast.Client
			for i := range clients {
				c, err := holdfast.New(rdb)
				wantError(t, "new client", err, nil)
				t.Cleanup(func() { _ = c.Close() })
				clients[i] = c
			}
			scenario(t, clients[0], clients[1])
		})
	}
}

// addGrants adds n grants of one permit to the limiter "api", as Redisson does.
func addGrants(t *testing.T, client *holdfast.Client, n int) {
	var entries []redis.Z
	for i := range n {
		now := time.Now().UnixMilli()
		member := binary.LittleEndian.AppendUint32(fmt.Appendf(nil, "\x10%13d%3d", now, i), 1)
		entries = append(entries, redis.Z{Score: float64(now), Member: member})
	}
	wantError(t, "ZADD", redisOf(client).ZAdd(t.Context(), "{api}:permits", entries...).Err(), nil)
	wantError(t, "DECRBY", redisOf(client).DecrBy(t.Context(), "{api}:value", int64(n)).Err(), nil)
}

var limiterScenarios = map[string]func(t *testing.T, client, peer *holdfast.Client){
	"waits and rate changes": func(t *testing.T, client, _ *holdfast.Client) {
		l := client.RateLimiter("api", 3, time.Minute)
		take(t, l, 1)
		time.Sleep(10*time.Second + 250*time.Microsecond)
		take(t, l, 2)
		wantRefused(t, l, 1, 50*time.Second-250*time.Microsecond)
		wantWait(t, startAcquire(t, l, 2), time.Minute)
		wantError(t, "set rate", l.SetRate(t.Context(), 1, time.Hour), nil)
		wantRefused(t, l, 1, time.Hour)
		await := startAcquire(t, l, 1)
		wantError(t, "set rate", l.SetRate(t.Context(), math.MaxInt32, 365*24*time.Hour), nil)
		wantWait(t, await, 0)
		take(t, l, 0x7f80ff00)
		wantAvailable(t, l, math.MaxInt32-0x7f80ff00-3)
		wantRefused(t, l, math.MaxInt32, 365*24*time.Hour)
	},
	"idle expiry": func(t *testing.T, client, _ *holdfast.Client) {
		l := client.RateLimiter("api", 3, time.Second, holdfast.WithIdleExpiry(time.Hour))
		wantError(t, "set rate", l.SetRate(t.Context(), 5, time.Second), nil)
		take(t, l, 1)
		time.Sleep(time.Hour - 10*time.Millisecond)
		wantAvailable(t, l, 5)
		time.Sleep(20 * time.Millisecond)
		wantAvailable(t, l, 3)
		if keys := redisOf(client).Keys(t.Context(), "*api*").Val(); len(keys) > 0 {
			t.Errorf("got keys %q, want none", keys)
		}
	},
	"claims and yields": func(t *testing.T, client, peer *holdfast.Client) {
		l, other := client.RateLimiter("api", 1, time.Second), peer.RateLimiter("api", 1, time.Second)
		take(t, l, 1)
		first := startAcquire(t, l, 1)
		time.Sleep(100 * time.Millisecond)
		second := startAcquire(t, other, 1)
		wantWait(t, first, time.Second)
		wantWait(t, startAcquire(t, l, 1), 2*time.Second)
		wantWait(t, second, 1900*time.Millisecond)
		var waits []func() time.Duration
		for range 6 {
			waits = append(waits, startAcquire(t, l, 1))
		}
		wantWait(t, waits[5], 6*time.Second+120*time.Millisecond)
	},
	"collecting": func(t *testing.T, client, _ *holdfast.Client) {
		l := client.RateLimiter("api", 3, time.Second)
		for range 3 {
			take(t, l, 1)
			time.Sleep(100 * time.Millisecond)
		}
		await := startAcquire(t, l, 3)
		time.Sleep(750 * time.Millisecond)
		for range 2 {
			addGrants(t, client, 1) // overtakes the request
			time.Sleep(600 * time.Millisecond)
		}
		if turns := redisOf(client).Get(t.Context(), "{api}:holdfast_turns").Val(); !strings.Contains(turns, " 3 2 ") {
			t.Errorf("turns: got %q, want a claim of 3 permits with 2 collected", turns)
		}
		wantWait(t, await, 2350*time.Millisecond)
		wantRefused(t, l, 1, time.Second)
	},
	"long log and recounting": func(t *testing.T, client, _ *holdfast.Client) {
		l := client.RateLimiter("api", 2000, time.Minute)
		loseCounter := func() { redisOf(client).Del(t.Context(), "{api}:value") }
		take(t, l, 7)
		loseCounter()
		take(t, l, 1)
		wantAvailable(t, l, 1992)
		addGrants(t, client, 600)
		time.Sleep(30 * time.Second)
		addGrants(t, client, 600)
		wantRefused(t, l, 1500, time.Minute)
		time.Sleep(30 * time.Second)
		wantAvailable(t, l, 1400)
		loseCounter()
		wantRefused(t, l, 1, 30*time.Second)
		wantWait(t, startAcquire(t, l, 2000), 30*time.Second)
	},
	"per client": func(t *testing.T, client, peer *holdfast.Client) {
		redisOf(client).HSet(t.Context(), "api", "rate", 2, "interval", 1000, "type", 1)
		l, other := client.RateLimiter("api", 2, time.Second), peer.RateLimiter("api", 2, time.Second)
		take(t, l, 2)
		take(t, other, 1)
		wantError(t, "set rate", l.SetRate(t.Context(), 3, time.Second), nil)
		wantAvailable(t, other, 2)
		wantRefused(t, l, 2, time.Second)
		if existed, err := l.Delete(t.Context()); !existed || err != nil {
			t.Errorf("delete: got %v, %v, want true", existed, err)
		}
	},
}
