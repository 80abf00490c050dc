package backend

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// AnswerLimit bounds the wait for one answer. Without one by then the outcome
	// counts as unknown, and a waiter tries anew.
	ReplyTimeout = 3 * time.Second
	// Silence is how long a copy may be without an answer before another one is sent beside it; a tick may come on top.
	ResendDelay = 100 * time.Millisecond
)

// An Exchange is what came of operations that somebody waited for.
type Result struct {
	Replies []script.Reply // one for each; without any from Redis all have the same error
	Sent    time.Time      // when the copy went out that was answered

	// Stray are the copies that were sent and not answered: each may have been executed, or may still be. There may be
	// some beside one that was answered.
	Unconfirmed []Attempt
}

// Of is what an exchange means for one of several operations that were one, see script.All.
func (x Result) ForMember(share, n int) Result {
	if n == 1 || len(x.Unconfirmed) == 0 {
		return x
	}
	stray := make([]Attempt, len(x.Unconfirmed))
	for i, c := range x.Unconfirmed {
		stray[i] = Attempt{Call: c.Call, Index: share, Members: n}
	}
	x.Unconfirmed = stray
	return x
}

// A Copy is one copy of an operation on its way: one of its call's, mostly the only one, or a share of an
// all-or-nothing one.
type Attempt struct {
	Call    *script.Call
	Index   int
	Members int // 0 if it is an operation of its own
}

// Answer is what the copy was answered, once its call is done.
func (c Attempt) Reply() script.Reply {
	answers := c.Call.Replies
	if c.Members == 0 {
		return answers[c.Index]
	}
	return answers[0].Split(c.Members)[c.Index]
}

// IsAnswered tells whether it is known what became of the copy.
func (c Attempt) HasOutcome() bool {
	return IsDone(c.Call) && script.ClassOf(c.Reply().Err) != script.Unknown
}

// Ask sends operations as one call, and waits for the answer until ctx ends, stop is closed or it has lasted too long.
// Without an answer the error is ErrSilent, of class Unknown, or the network's; or notSent if nothing has left. Hooks
// see the context seen, see SeenBy.
//
// Connections that were idle for long may be dead without anybody having been told. So further copies go out: one at once when
// the connection was lost, others while there is silence. Each goes on a connection that has just answered a question, so
// that a server that is only slow has little more to do. The answer to any copy is the answer. The operations must be such
// that a copy does no harm whenever it arrives; what it may leave behind is for the caller to undo (Exchange.Stray).
func (b *Backend) Exec(ctx, seen context.Context, stop <-chan struct{}, ops ...script.Op) Result {
	sent, call := time.Now(), b.Sender.StartContext(seen, script.AnyConnection, ops...)
	select {
	case <-call.Done:
		if call.Replies[0].Err == nil { // mostly
			return Result{Replies: call.Replies, Sent: call.Sent}
		}
	case <-b.clock.tick(ctx):
	case <-ctx.Done():
		return Collect(call)
	case <-stop:
		return Collect(call)
	}
	return b.await(ctx, seen, stop, call, sent, sent.Add(ReplyTimeout), false, ops)
}

// AskOnce is Ask for what must not be executed twice: at most one copy is sent. If it is to be sure, or nothing was heard of
// the server lately, it goes on a connection that has just answered too: then it hardly happens that nobody knows what has become of it.
func (b *Backend) ExecOnce(ctx, seen context.Context, stop <-chan struct{}, sure bool, ops ...script.Op) Result {
	on := script.AnyConnection
	if sure || !b.Sender.RepliedRecently(ops[0].Keys[0]) {
		on = script.VerifiedConnection
	}
	now := time.Now()
	return b.await(ctx, seen, stop, b.Sender.StartContext(seen, on, ops...), now, now.Add(ReplyTimeout), true, ops)
}

// GoOn is Ask for operations that were started: it sends further copies, the first one at once.
func (b *Backend) Resume(ctx, seen context.Context, stop <-chan struct{}, started *script.Call, ops ...script.Op) Result {
	return b.await(ctx, seen, stop, started, time.Time{}, time.Now().Add(ReplyTimeout), false, ops)
}

// await waits for the answer to a call, of which further copies may be sent. latest is when the last one was. once: the next
// one may go only in place of one that is withdrawn.
func (b *Backend) await(ctx, seen context.Context, stop <-chan struct{}, first *script.Call, latest, limit time.Time, once bool, ops []script.Op) Result {
	calls := append(make([]*script.Call, 0, 4), first) // mostly it stays alone
	done := first.Done
	var news chan struct{} // of the others
	for over := false; ; {
		if time.Since(latest) >= ResendDelay && (!once || calls[len(calls)-1].Withdraw()) {
			latest = time.Now()
			if news == nil {
				news = make(chan struct{}, 1)
			}
			calls = append(calls, b.another(seen, ops, news))
		}
		look, off := b.TickUntil(limit)
		select {
		case <-done:
			done, latest = nil, time.Time{} // if it was lost, another one goes at once
		case <-news:
		case <-look:
			over = !time.Now().Before(limit)
		case <-ctx.Done():
			over = true
		case <-stop:
			over = true
		}
		off()
		if over || answerOf(calls) >= 0 || once && slices.ContainsFunc(calls, IsDone) {
			return Collect(calls...)
		}
	}
}

// another sends one more copy, which tells of its end.
func (b *Backend) another(seen context.Context, ops []script.Op, news chan<- struct{}) *script.Call {
	call := b.Sender.StartContext(seen, script.VerifiedConnection, ops...)
	call.OnDone(func(*script.Call) {
		select {
		case news <- struct{}{}:
		default:
		}
	})
	return call
}

// Settle is what has come of the copies of a call by now. Those that were not sent yet are withdrawn.
func Collect(calls ...*script.Call) (x Result) {
	answered := answerOf(calls)
	if answered >= 0 {
		x.Replies, x.Sent = calls[answered].Replies, calls[answered].Sent
	}
	var said error // by the network, of copies that were not sent
	for i, call := range calls {
		class := script.Unknown
		if IsDone(call) {
			class = script.ClassOf(call.Replies[0].Err)
		}
		switch {
		case i == answered && class != script.Unknown:
		case class == script.NotExecuted:
			said = call.Replies[0].Err
		case !call.Withdraw():
			x.Unconfirmed = append(x.Unconfirmed, Attempt{Call: call})
		}
	}
	switch {
	case answered >= 0:
	case len(x.Unconfirmed) > 0:
		x.Replies = []script.Reply{{Err: x.silence()}}
	default:
		if said == nil {
			said = ErrNoReply
		}
		x.Replies = []script.Reply{{Err: notSent{said}}}
	}
	return x
}

// silence is the error of an exchange without an answer: the network's words, if there are any.
func (x Result) silence() error {
	for _, c := range slices.Backward(x.Unconfirmed) {
		if IsDone(c.Call) {
			return c.Call.Replies[0].Err
		}
	}
	return ErrNoReply
}

// answerOf is the copy that has the answer, or -1. That no connection was to be had for a further copy is none as long as
// another one is on its way.
func answerOf(calls []*script.Call) int {
	crowded, pending := -1, false
	for i, call := range calls {
		switch {
		case !IsDone(call):
			pending = true
		case !hasAnswer(call):
		case errors.Is(call.Replies[0].Err, redis.ErrPoolTimeout):
			crowded = i
		default:
			return i
		}
	}
	if pending {
		return -1
	}
	return crowded
}

// Unanswered is why a call has no answer, and GoOn may get one: its connection was lost, or is silent. Otherwise it is nil.
func NoReplyError(call *script.Call) error {
	if hasAnswer(call) {
		return nil
	}
	return Result{Unconfirmed: []Attempt{{Call: call}}}.silence()
}

// hasAnswer tells whether a call has come back with more than the news that its connection was lost.
func hasAnswer(call *script.Call) bool {
	return IsDone(call) && !script.ConnectionLost(call.Replies[0].Err)
}

// IsDone tells whether a call has come back.
func IsDone(call *script.Call) bool {
	select {
	case <-call.Done:
		return true
	default:
		return false
	}
}

// SeenBy is what hooks of the Redis client see of a caller's ctx: its span, so that traces join. They see no other value: a
// command may carry the operations of several callers, and a hook that makes the key depend on one of them would have them
// lock something else.
func HookContext(ctx context.Context) context.Context {
	span := trace.SpanFromContext(ctx)
	if !span.SpanContext().IsValid() {
		return context.Background()
	}
	return trace.ContextWithSpan(context.Background(), span)
}

// unseen is what hooks see of commands that nobody waits for: a span that is not sampled, so that renewals make no traces.
func unseen() context.Context {
	return trace.ContextWithSpanContext(context.Background(), trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{0: 1}, SpanID: trace.SpanID{0: 1},
	}))
}

// notSent marks the error of an operation that was withdrawn before it was sent.
type notSent struct{ error }

func (n notSent) Unwrap() error { return n.error }
