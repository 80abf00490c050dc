package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// stats reads a server's statistics over a separate connection.
type stats struct{ redis *redis.Client }

func openStats(addr string) (*stats, error) {
	s := &stats{redis.NewClient(&redis.Options{Addr: addr, PoolSize: 1, ReadTimeout: 30 * time.Second})}
	return s, s.redis.Ping(context.Background()).Err()
}

func (s *stats) close() { _ = s.redis.Close() }

// redisCounters are a server's totals since its start.
type redisCounters struct {
	commands map[string]float64 // calls by command
	cpu      float64            // seconds, user and system
	scripts  float64            // microseconds within EVALSHA
	aofSize  float64            // bytes; 0 without an append-only file
}

// calls returns the total calls of the commands, including those by scripts.
func (c redisCounters) calls(names ...string) (sum float64) {
	for _, name := range names {
		sum += c.commands[name]
	}
	return sum
}

// allCalls returns the total calls of all commands.
func (c redisCounters) allCalls() (sum float64) {
	for _, n := range c.commands {
		sum += n
	}
	return sum
}

func (s *stats) read() (redisCounters, error) {
	c := redisCounters{commands: map[string]float64{}}
	for _, section := range []string{"commandstats", "cpu", "persistence"} {
		text, err := s.redis.Info(context.Background(), section).Result()
		if err != nil {
			return c, err
		}
		for name, value := range infoFields(text) {
			switch {
			case strings.HasPrefix(name, "cmdstat_"):
				calls, _, _ := strings.Cut(strings.TrimPrefix(value, "calls="), ",")
				n, err := strconv.ParseFloat(calls, 64)
				if err != nil {
					return c, err
				}
				c.commands[strings.TrimPrefix(name, "cmdstat_")] = n
				if name == "cmdstat_evalsha" {
					_, rest, _ := strings.Cut(value, "usec=")
					usec, _, _ := strings.Cut(rest, ",")
					if c.scripts, err = strconv.ParseFloat(usec, 64); err != nil {
						return c, err
					}
				}
			case name == "used_cpu_user", name == "used_cpu_sys":
				n, err := strconv.ParseFloat(value, 64)
				if err != nil {
					return c, err
				}
				c.cpu += n
			case name == "aof_current_size":
				if c.aofSize, err = strconv.ParseFloat(value, 64); err != nil {
					return c, err
				}
			}
		}
	}
	return c, nil
}

// readTotals returns the sums of the servers' counters.
func readTotals(servers []*stats) (redisCounters, error) {
	sum := redisCounters{commands: map[string]float64{}}
	for _, s := range servers {
		c, err := s.read()
		if err != nil {
			return sum, err
		}
		for name, n := range c.commands {
			sum.commands[name] += n
		}
		sum.cpu += c.cpu
		sum.scripts += c.scripts
		sum.aofSize += c.aofSize
	}
	return sum, nil
}

func (s *stats) version() (string, error) {
	text, err := s.redis.Info(context.Background(), "server").Result()
	return infoFields(text)["redis_version"], err
}

func (s *stats) keys() (int, error) {
	n, err := s.redis.DBSize(context.Background()).Result()
	return int(n), err
}

// keyBytes returns the memory of all keys and their values, without sampling.
func (s *stats) keyBytes(ctx context.Context) (sum int64, _ error) {
	keys, err := s.redis.Keys(ctx, "*").Result()
	if err != nil {
		return 0, err
	}
	for _, key := range keys {
		n, err := s.redis.MemoryUsage(ctx, key, 0).Result()
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// pubsubConnections counts the connections that are subscribed to a channel.
func (s *stats) pubsubConnections() (int, error) {
	text, err := s.redis.Do(context.Background(), "CLIENT", "LIST", "TYPE", "pubsub").Text()
	return strings.Count(text, "\n"), err
}

// infoFields parses the "name:value" lines of a reply to INFO.
func infoFields(text string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

// command sends one command over a new connection, and returns its reply as text.
func command(ctx context.Context, addr string, args ...any) (string, error) {
	s, err := openStats(addr)
	defer s.close()
	if err != nil {
		return "", err
	}
	return s.redis.Do(ctx, args...).Text()
}

// flush empties Redis.
func flush(ctx context.Context, addr string) error {
	_, err := command(ctx, addr, "FLUSHALL")
	return err
}

// setACL applies an ACL rule to the default user.
func setACL(ctx context.Context, addr, rule string) error {
	_, err := command(ctx, addr, "ACL", "SETUSER", "default", rule)
	return err
}
