package relay

import "context"

// A Context wraps an application's context, so that any goroutine may cancel the contexts that
// are derived from it.
//
// Canceling a context removes it from its parent, for which package context calls the parent's
// Done and Value methods. Those may be the application's own, and may wait for a mutex. A
// Context answers both calls from memory.
type Context struct {
	context.Context
	done     <-chan struct{}
	canceler any // the value for cancelerKey
}

// Wrap returns a Context that is equivalent to ctx. It calls ctx.
func Wrap(ctx context.Context) Context {
	c := Context{Context: ctx, done: ctx.Done()}
	if c.done != nil {
		c.canceler = ctx.Value(cancelerKey)
	}
	return c
}

// Done implements context.Context.
func (c Context) Done() <-chan struct{} { return c.done }

// Value implements context.Context.
func (c Context) Value(key any) any {
	if key == cancelerKey {
		return c.canceler
	}
	return c.Context.Value(key)
}

// cancelerKey is the key under which package context looks for the nearest cancelable
// ancestor. It is not exported, so it is taken from such a lookup.
var cancelerKey = func() any {
	parent, cancelParent := context.WithCancel(context.Background())
	defer cancelParent()
	recorder := &keyRecorder{Context: parent}
	_, cancel := context.WithCancel(recorder)
	cancel()
	return recorder.key
}()

// A keyRecorder remembers the key of the latest call to Value.
type keyRecorder struct {
	context.Context
	key any
}

func (r *keyRecorder) Value(key any) any {
	r.key = key
	return r.Context.Value(key)
}
