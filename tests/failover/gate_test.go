package failover

import (
	"context"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// A gate is a go-redis hook. Once closed, it holds back all commands until reopen is closed.
type gate struct {
	closed atomic.Bool
	reopen <-chan struct{}
}

// on returns a side whose clients pass through the gate.
func (g *gate) on(s side) side {
	return func() []redis.UniversalClient {
		rdbs := s()
		for _, rdb := range rdbs {
			rdb.AddHook(g)
		}
		return rdbs
	}
}

func (g *gate) pass() {
	if g.closed.Load() {
		<-g.reopen
	}
}

func (g *gate) DialHook(next redis.DialHook) redis.DialHook { return next }

func (g *gate) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { g.pass(); return next(ctx, cmd) }
}

func (g *gate) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { g.pass(); return next(ctx, cmds) }
}
