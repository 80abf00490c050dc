package backend

import (
	"log/slog"
	"testing"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// increment counts its executions in its key.
var increment = script.New("test.increment", "return {1, redis.call('INCR', KEYS[1])}")

func incrementOp(key string) script.Op { return script.Op{Script: increment, Keys: []string{key}} }

// newBackend returns a Backend that reaches a new server through a fault proxy. Its retry
// policy stops immediately.
func newBackend(t *testing.T, options ...func(*redis.Options)) (*Backend, *redistest.Server, *faultproxy.Proxy) {
	server := redistest.Start(t)
	proxy := faultproxy.New(t, server.Addr(), 1)
	o := &redis.Options{Addr: proxy.Addr()}
	for _, option := range options {
		option(o)
	}
	rdb := redistest.NewClient(o)
	b := New(Config{
		Redis: rdb, Program: script.NewProgram(increment), Logger: slog.New(slog.DiscardHandler),
		Retry: func() backoff.BackOff { return &backoff.StopBackOff{} },
	})
	t.Cleanup(func() { _ = b.Close(); _ = rdb.Close() })
	return b, server, proxy
}
