package holding

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A Life is what users see of the end of a hold: an error, a channel, contexts, a span. Whoever has it guards it with a
// mutex, and ends it in two steps: End under the mutex, then Tell, which runs code of the user's, outside.
//
// Between the two somebody may look. So before Look says that the life has ended it ends the contexts itself, if that is not
// done yet: error, channel and contexts agree, and nobody waits for anybody.
type Lifecycle struct {
	Err error // nil until the end; under the mutex

	span     tracing.Hold
	onEnd    func(h MemberHold, cause error)
	done     chan struct{} // made when somebody asks for it; closedChan once all contexts have ended
	contexts map[*lifeContext]struct{}
	carried  bool // there were contexts at the end; not written after that

	unlock   atomic.Int32  // whether Unlock was called, and is over
	unlocked chan struct{} // closed when it is; made when somebody waits for that. Under the mutex
}

// A lifeContext is one context that ends with the life.
type lifeContext struct {
	cancel context.CancelCauseFunc
	stop   func() bool // no longer forget it when its parent ends; nil: its parent has no end
}

var closedChan = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// End ends the life, and tells whether it did: then Tell must follow. Under the mutex.
func (l *Lifecycle) End(cause error) bool {
	if l.Err != nil {
		return false
	}
	l.Err = cause
	if l.carried = len(l.contexts) > 0; !l.carried {
		l.close()
	}
	return true
}

// close closes Done. Under the mutex.
func (l *Lifecycle) close() {
	if l.done != nil && l.done != closedChan {
		close(l.done)
	}
	l.done, l.contexts = closedChan, nil
}

// Tell tells everybody of the end, the hold's span and OnEnd too. To be called once, not under the mutex.
func (l *Lifecycle) NotifyEnded(mu *sync.Mutex, h MemberHold) {
	if l.carried {
		_ = l.Cause(mu)
	}
	if l.span != (tracing.Hold{}) {
		l.span.End(OutcomeOf(l.Err))
	}
	if l.onEnd != nil {
		l.onEnd(h, l.Err)
	}
}

// Look is the error, nil while the life goes on.
func (l *Lifecycle) Cause(mu *sync.Mutex) error {
	mu.Lock()
	cause, contexts, told := l.Err, l.contexts, l.done == closedChan
	mu.Unlock()
	if cause == nil || told {
		return cause
	}
	for c := range contexts { // nobody writes the map after the end
		c.end(cause)
	}
	mu.Lock()
	defer mu.Unlock()
	l.close()
	return cause
}

func (c *lifeContext) end(cause error) {
	if c.stop != nil {
		c.stop()
	}
	c.cancel(cause)
}

// Done is closed at the end.
func (l *Lifecycle) Done(mu *sync.Mutex) <-chan struct{} {
	if l.Cause(mu) != nil {
		return closedChan
	}
	mu.Lock()
	defer mu.Unlock()
	if l.done == nil {
		l.done = make(chan struct{})
	}
	return l.done
}

// Context returns ctx, which has parent's end, so that it also ends with the life.
func (l *Lifecycle) Context(mu *sync.Mutex, parent, ctx context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	c := &lifeContext{cancel: cancel}
	mu.Lock()
	cause := l.Err
	if cause == nil {
		if l.contexts == nil {
			l.contexts = map[*lifeContext]struct{}{}
		}
		l.contexts[c] = struct{}{}
	}
	mu.Unlock()
	if cause != nil {
		cancel(cause)
	} else if parent.Done() != nil {
		l.forget(mu, parent, c)
	}
	return ctx
}

// forget has the life forget a context when its parent ends: a long hold may make many with short-lived parents.
func (l *Lifecycle) forget(mu *sync.Mutex, parent context.Context, c *lifeContext) {
	stop := context.AfterFunc(parent, func() {
		mu.Lock()
		defer mu.Unlock()
		if l.Err == nil {
			delete(l.contexts, c)
		}
	})
	mu.Lock()
	ended := l.Err != nil
	if !ended {
		c.stop = stop
	}
	mu.Unlock()
	if ended {
		stop()
	}
}

// Trace gives the life its span, unless it has ended meanwhile.
func (l *Lifecycle) Trace(mu *sync.Mutex, span tracing.Hold) {
	mu.Lock()
	ended := l.Err
	if ended == nil {
		l.span = span
	}
	mu.Unlock()
	if ended != nil {
		span.End(OutcomeOf(ended))
	}
}

// OnEnd has told called with the hold and the cause once the life has ended, at once if it has. To be called
// once, before anybody else has the hold.
func (l *Lifecycle) OnEnd(mu *sync.Mutex, h MemberHold, told func(h MemberHold, cause error)) {
	mu.Lock()
	ended := l.Err
	if ended == nil {
		l.onEnd = told
	}
	mu.Unlock()
	if ended != nil {
		told(h, ended)
	}
}

// FirstUnlock tells whether this is the first Unlock, which decides: EndUnlock must follow. Any other one waits until the
// first is over, which has a limit.
func (l *Lifecycle) BeginUnlock(mu *sync.Mutex) bool {
	if l.unlock.CompareAndSwap(locked, unlocking) {
		return true
	}
	mu.Lock()
	if l.unlocked == nil {
		l.unlocked = make(chan struct{})
	}
	over := l.unlocked
	if !l.unlock.CompareAndSwap(unlocking, awaited) && l.unlock.Load() == unlocked {
		over = closedChan
	}
	mu.Unlock()
	<-over
	return false
}

// EndUnlock ends the first Unlock, if it is under way.
func (l *Lifecycle) EndUnlock(mu *sync.Mutex) {
	if l.unlock.CompareAndSwap(unlocking, unlocked) || l.unlock.Load() != awaited { // mostly nobody waits for that
		return
	}
	mu.Lock()
	defer mu.Unlock()
	if l.unlock.CompareAndSwap(awaited, unlocked) {
		close(l.unlocked)
	}
}

// The states of Life.unlock.
const (
	locked = iota
	unlocking
	awaited // unlocking, and another Unlock waits for its end
	unlocked
)

// OutcomeOf is how a span tells the end of a hold.
func OutcomeOf(cause error) string {
	switch {
	case errors.Is(cause, locking.ErrUnlocked):
		return tracing.Unlocked
	case errors.Is(cause, locking.ErrClosed):
		return tracing.Closed
	default:
		return tracing.Lost
	}
}
