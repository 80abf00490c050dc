package main

import (
	"context"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
)

// redisRatePeer takes part only in the limiter workloads.
var redisRatePeer = peer{
	name:        "redis_rate",
	module:      "github.com/go-redis/redis_rate/v10",
	requests:    []string{"evalsha"},
	openLimiter: openRedisRate,
}

// openRedisRate gives each caller a connection. A call occupies one for its round trip,
// so the default pool would limit the throughput with a distant Redis.
func openRedisRate(addr string, load limiterLoad) (limiterClient, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr, PoolSize: load.Callers})
	limiter := redis_rate.NewLimiter(rdb)
	limit := redis_rate.Limit{Rate: load.Rate, Burst: load.Rate, Period: load.Interval}
	named := func(name string) rateLimiter { return redisRateLimiter{limiter, name, limit} }
	return limiterClient{named: named, close: rdb.Close}, nil
}

type redisRateLimiter struct {
	limiter *redis_rate.Limiter
	name    string
	limit   redis_rate.Limit
}

func (l redisRateLimiter) try(ctx context.Context) (bool, error) {
	result, err := l.limiter.Allow(ctx, l.name, l.limit)
	return err == nil && result.Allowed > 0, err
}

// wait sleeps for RetryAfter after each refusal, because redis_rate cannot wait.
func (l redisRateLimiter) wait(ctx context.Context) error {
	for {
		result, err := l.limiter.Allow(ctx, l.name, l.limit)
		if err != nil || result.Allowed > 0 {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(result.RetryAfter):
		}
	}
}
