package connection

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A breaker spares whoever asks a cluster to wait for the same silent node again and again: several questions go to each, and go-redis
// repeats them. After two without an answer it is not asked for some seconds.
type breaker struct {
	mu      sync.Mutex
	silence error // the last one
	times   int   // in a row
	until   time.Time
}

const (
	silentTimes = 2
	leftAlone   = 3 * time.Second
)

// breakOn gives each node of a cluster its breaker.
func AddCircuitBreakers(rdb redis.UniversalClient) {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(&breaker{}) })
	}
}

// guard asks, unless the node is left alone.
func (b *breaker) guard(question func() error) error {
	b.mu.Lock()
	silence, isOpen := b.silence, b.times >= silentTimes && time.Now().Before(b.until)
	b.mu.Unlock()
	if isOpen {
		return silence
	}
	err := question()
	b.mu.Lock()
	defer b.mu.Unlock()
	var network net.Error
	if errors.As(err, &network) {
		b.silence, b.until = err, time.Now().Add(leftAlone)
		b.times++
	} else {
		b.times = 0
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
