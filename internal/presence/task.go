package presence

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/holding"
)

// A task is work that a scan repeats in the background, because the Redis client may block
// for a long time. Its runs never overlap.
type task struct{ running atomic.Bool }

// start runs fn on a new goroutine, unless the previous run is still in progress. fn's
// context is canceled when the client is closed.
func (t *task) start(c *holding.Client, fn func(context.Context)) {
	if !t.running.CompareAndSwap(false, true) {
		return
	}
	go func() { // bounded by the Redis client's own timeouts
		defer t.running.Store(false)
		ctx, cancel := context.WithCancel(c.Backend.Sender.BackgroundContext)
		defer cancel()
		defer context.AfterFunc(c.Backend.Running, cancel)()
		ignorePanic(func() { fn(ctx) })
	}()
}

// ignorePanic is like script.Recovered, for work whose failure no caller sees.
func ignorePanic(fn func()) {
	defer func() { _ = recover() }()
	fn()
}
