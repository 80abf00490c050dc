package presence

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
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
		ctx, cancel := context.WithCancel(c.Sender.BackgroundContext)
		defer cancel()
		defer context.AfterFunc(c.Running, cancel)()
		ignorePanic(func() { fn(ctx) })
	}()
}

// recovered runs fn and turns a panic into an error. A go-redis hook, a name mapper or a
// tracer is user code, and the user cannot recover from a panic on this package's
// goroutines.
func recovered(fn func() error) error { return script.Recovered(fn) }

// ignorePanic is like recovered, for work whose failure nobody could act on.
func ignorePanic(fn func()) {
	defer func() { _ = recover() }()
	fn()
}
