// Package anyredis connects the examples to the Redis server named by the REDIS_URL
// environment variable, or to an embedded miniredis.
package anyredis

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
)

// Open returns a client for REDIS_URL, or for a new embedded server if it is unset, and a
// cleanup function. It exits the process if the URL is invalid or Redis is unreachable.
func Open() (rdb redis.UniversalClient, done func()) {
	if url := os.Getenv("REDIS_URL"); url != "" {
		options, err := redis.ParseURL(url)
		if err != nil {
			// Do not print err, which may contain the password.
			log.Fatal("invalid REDIS_URL: use the form redis://user:password@host:6379/0")
		}
		client := redis.NewClient(options)
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := client.Ping(ctx).Err(); err != nil {
			log.Fatalf("cannot connect to Redis at %s (REDIS_URL): %v", options.Addr, err)
		}
		return client, func() { _ = client.Close() }
	}
	s := start()
	return s.Redis, s.Close
}

// A Server is an embedded Redis server.
type Server struct {
	Redis redis.UniversalClient // connected to this server
	inner *miniredis.Miniredis
}

// OpenServers starts n independent embedded servers. It ignores REDIS_URL.
func OpenServers(n int) []*Server {
	servers := make([]*Server, n)
	for i := range servers {
		servers[i] = start()
	}
	return servers
}

func start() *Server {
	m, err := miniredis.Run()
	if err != nil {
		log.Fatal(err)
	}
	m.ClockTTL(true) // expire keys in real time
	return &Server{redis.NewClient(&redis.Options{Addr: m.Addr()}), m}
}

// Stop simulates a server crash. The client stays open.
func (s *Server) Stop() { s.inner.Close() }

// Close closes the client and stops the server.
func (s *Server) Close() {
	_ = s.Redis.Close()
	s.inner.Close()
}
