package connection

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A breaker is a circuit breaker for one cluster node. A command sends several requests
// to each node and go-redis retries them, so an unresponsive node would cost many
// timeouts. After breakerThreshold consecutive network errors, requests to the node fail
// immediately for breakerCooldown.
type breaker struct {
	mu        sync.Mutex
	lastErr   error
	failures  int // consecutive
	openUntil time.Time
}

const (
	breakerThreshold = 2
	breakerCooldown  = 3 * time.Second
)

// AddCircuitBreakers gives each node of a cluster client a circuit breaker. It does
// nothing for other clients.
func AddCircuitBreakers(rdb redis.UniversalClient) {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(&breaker{}) })
	}
}

// guard calls send, or returns the last error if the breaker is open.
func (b *breaker) guard(send func() error) error {
	b.mu.Lock()
	lastErr, isOpen := b.lastErr, b.failures >= breakerThreshold && time.Now().Before(b.openUntil)
	b.mu.Unlock()
	if isOpen {
		return lastErr
	}
	err := send()
	b.mu.Lock()
	defer b.mu.Unlock()
	var network net.Error
	if errors.As(err, &network) {
		b.lastErr, b.openUntil = err, time.Now().Add(breakerCooldown)
		b.failures++
	} else {
		b.failures = 0
	}
	return err
}

func (b *breaker) DialHook(next redis.DialHook) redis.DialHook { return next }

func (b *breaker) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := b.guard(func() error { return next(ctx, cmd) })
		if err != nil {
			cmd.SetErr(err)
		}
		return err
	}
}

func (b *breaker) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return b.guard(func() error { return next(ctx, cmds) })
	}
}
