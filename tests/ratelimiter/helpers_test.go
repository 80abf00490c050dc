package ratelimiter

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const name, counterKey, logKey = "orders", "{orders}:value", "{orders}:permits"

// slack covers the round trips that a duration includes.
const slack = 3 * time.Millisecond

func mustAcquire(z *fixture.Env, l *holdfast.RateLimiter, n int) {
	z.Helper()
	if err := l.Acquire(z.Context(), n); err != nil {
		z.Fatalf("Acquire(%d): %v", n, err)
	}
}

func wantAvailable(z *fixture.Env, l *holdfast.RateLimiter, want int) {
	z.Helper()
	if got, err := l.Available(z.Ctx()); got != want || err != nil {
		z.Errorf("Available: got %d, %v, want %d", got, err, want)
	}
}

func wantAbout(z *fixture.Env, what string, got, want time.Duration) {
	z.Helper()
	if (got - want).Abs() > slack {
		z.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func wantRetryAfter(z *fixture.Env, err error, want time.Duration) {
	z.Helper()
	var refusal *holdfast.RateLimitError
	if !errors.As(err, &refusal) || !errors.Is(err, holdfast.ErrNotAcquired) {
		z.Fatalf("got %v, want a RateLimitError that matches ErrNotAcquired", err)
	}
	wantAbout(z, "RetryAfter", refusal.RetryAfter, want)
}

// A call is an Acquire on its own goroutine.
type call struct {
	done chan struct{}
	err  error
	at   time.Time
}

// start returns once the call is waiting or has ended.
func start(ctx context.Context, l *holdfast.RateLimiter, n int) *call {
	c := &call{done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.err = l.Acquire(ctx, n)
		c.at = time.Now()
	}()
	time.Sleep(time.Millisecond)
	return c
}

func (c *call) wantGrantAt(z *fixture.Env, began time.Time, want time.Duration) {
	z.Helper()
	if <-c.done; c.err != nil {
		z.Fatalf("Acquire: %v", c.err)
	}
	wantAbout(z, "time of the grant", c.at.Sub(began), want)
}

// A load runs callers in loops, and records their grants.
type load struct {
	z     *fixture.Env
	ctx   context.Context
	stop  func() // waits for the callers
	began time.Time
	group sync.WaitGroup

	mu     sync.Mutex
	grants []grant // in order of time
}

type grant struct {
	by string
	n  int
	at time.Time
}

func newLoad(z *fixture.Env) *load {
	ctx, cancel := context.WithCancel(z.Context())
	l := &load{z: z, ctx: ctx, began: time.Now()}
	l.stop = func() { cancel(); l.group.Wait() }
	z.Cleanup(l.stop)
	return l
}

// run starts callers that repeat acquire, which returns the permits that it got.
func (l *load) run(by string, callers int, acquire func(context.Context) int) {
	for range callers {
		l.group.Go(func() {
			for l.ctx.Err() == nil {
				if n := acquire(l.ctx); n > 0 {
					l.record(by, n)
				}
			}
		})
	}
}

func (l *load) record(by string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grants = append(l.grants, grant{by, n, time.Now()})
}

// saturate starts callers that keep acquiring n permits.
func (l *load) saturate(by string, limiter *holdfast.RateLimiter, callers, n int) {
	l.run(by, callers, func(ctx context.Context) int {
		if err := limiter.Acquire(ctx, n); err != nil {
			if ctx.Err() == nil {
				l.z.Errorf("%s: %v", by, err)
				<-ctx.Done()
			}
			return 0
		}
		return n
	})
}

// javaAcquire behaves as Redisson's acquire does on a consistent limiter.
var javaAcquire = redis.NewScript(`
local interval, now = tonumber(redis.call('HGET', KEYS[1], 'interval')), tonumber(ARGV[1])
for _, entry in ipairs(redis.call('ZRANGEBYSCORE', KEYS[3], 0, now - interval)) do
  redis.call('ZREM', KEYS[3], entry)
  redis.call('INCRBY', KEYS[2], (struct.unpack('<I4', entry, #entry - 3)))
end
if tonumber(redis.call('GET', KEYS[2])) < 1 then
  return redis.call('ZRANGE', KEYS[3], 0, 0, 'WITHSCORES')[2] + interval - now + 3
end
redis.call('ZADD', KEYS[3], now, ARGV[2])
redis.call('DECR', KEYS[2])
return -1`)

// saturateAsJava starts callers that keep acquiring one permit of an existing limiter. Like
// Redisson's, their timer ticks every 100 ms.
func (l *load) saturateAsJava(callers int) {
	const tick = 100 * time.Millisecond
	origin := l.began.Add(-37 * time.Millisecond)
	rdb := l.z.Dial(l.z.Server.Addr(), func(o *redis.Options) { o.PoolSize = callers })
	l.run("java", callers, func(ctx context.Context) int {
		member := binary.LittleEndian.AppendUint32(fmt.Appendf(nil, "\x10%016x", rand.Uint64()), 1)
		delay, err := javaAcquire.Run(l.z.Context(), rdb, []string{name, counterKey, logKey}, time.Now().UnixMilli(), member).Int64()
		if err != nil {
			l.z.Errorf("Java's acquire: %v", err)
		} else if delay < 0 {
			return 1
		}
		due := time.Since(origin) + time.Duration(delay)*time.Millisecond
		select {
		case <-time.After(time.Until(origin.Add(due.Truncate(tick) + tick))):
		case <-ctx.Done():
		}
		return 0
	})
}

// permits returns the permits that by (or all callers, if it is empty) got in a period after
// the start of the load.
func (l *load) permits(by string, from, to time.Duration) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.grants {
		if at := g.at.Sub(l.began); (by == "" || g.by == by) && from <= at && at < to {
			n += g.n
		}
	}
	return n
}

// longestGap returns the longest time without a grant to by (or to any caller, if it is
// empty), up to now.
func (l *load) longestGap(by string) (longest time.Duration) {
	last := l.began
	for _, g := range append(slices.Clone(l.grants), grant{by: by, at: time.Now()}) {
		if by == "" || g.by == by {
			longest, last = max(longest, g.at.Sub(last)), g.at
		}
	}
	return longest
}

// wantLimit fails the test if callers received more than rate permits within less than
// window. In virtual time, that is the interval less any difference in latency.
func (l *load) wantLimit(rate int, window time.Duration) {
	l.z.Helper()
	sum, oldest := 0, 0
	for _, g := range l.grants {
		for sum += g.n; g.at.Sub(l.grants[oldest].at) >= window; oldest++ {
			sum -= l.grants[oldest].n
		}
		if sum > rate {
			l.z.Fatalf("got %d permits in the %v up to %v, want at most %d", sum, window, g.at.Sub(l.began), rate)
		}
	}
}

// spread uses up a new limiter's permits one by one, evenly over an interval, so that they
// also return that way.
func spread(z *fixture.Env, l *holdfast.RateLimiter, rate int, interval time.Duration) {
	began := time.Now()
	for i := range rate {
		time.Sleep(time.Until(began.Add(interval * time.Duration(i) / time.Duration(rate))))
		mustAcquire(z, l, 1)
	}
}

// fill leaves the state of spread without its requests: the grants are step apart, and the
// last one is made now.
func fill(z *fixture.Env, l *holdfast.RateLimiter, rate int, step time.Duration) {
	mustAcquire(z, l, 1)
	z.Exec("EVAL", `for i = 1, ARGV[1] - 1 do
		redis.call('ZADD', KEYS[1], ARGV[2] - i * ARGV[3], string.format('\4%04d', i) .. '\1\0\0\0') end return 0`,
		1, logKey, rate, time.Now().UnixMilli(), step.Seconds()*1000)
	z.Exec("SET", counterKey, 0)
}
