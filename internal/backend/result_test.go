package backend

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// wantNoReply checks that result has n replies, which all report that Redis did not reply.
func wantNoReply(t *testing.T, result Result, n int, class script.Class) {
	t.Helper()
	if got := len(result.Replies); got != n {
		t.Errorf("replies: got %d, want %d", got, n)
	}
	for _, reply := range result.Replies {
		if got := script.ClassOf(reply.Err); got != class || !IsNoReply(reply.Err) {
			t.Errorf("got %v of class %d, want a missing reply of class %d", reply.Err, got, class)
		}
	}
}

func TestAResultWithoutAReplyHasAnErrorForEachOperation(t *testing.T) {
	t.Parallel()
	for name, class := range map[string]script.Class{"sent": script.Unknown, "withdrawn": script.NotExecuted} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			b, _, proxy := newBackend(t)
			b.Exec(t.Context(), t.Context(), nil, incrementOp("warm-up"))
			synctest.Wait() // until the worker has recorded the reply, or a PING would come first
			proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.DropReply })
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			verify := class == script.NotExecuted // the PING gets no reply
			wantNoReply(t, b.ExecOnce(ctx, ctx, nil, verify, incrementOp("a"), incrementOp("a")), 2, class)
		})
	}
}

// A watchedError calls inspected whenever it is classified.
type watchedError struct {
	error
	inspected func()
}

func (e *watchedError) Unwrap() error {
	e.inspected()
	return e.error
}

// A send gets its reply after Collect has seen it in flight, while Collect examines a
// duplicate. That reply must not become the error of the result, because a refusal of one
// operation says nothing about the other operations or sends.
func TestASendThatFinishesDuringCollectIsStillUnanswered(t *testing.T) {
	t.Parallel()
	for name, value := range map[string]string{"success": "1", "refusal": "not a number"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			b, server, proxy := newBackend(t)
			ops := []script.Op{incrementOp("a"), incrementOp("a")}
			b.Exec(t.Context(), t.Context(), nil, ops...)
			if err := server.Do(t.Context(), "SET", "a", value).Err(); err != nil {
				t.Fatal(err)
			}
			duplicate := b.Sender.Start(ops...)
			<-duplicate.Done
			open := make(chan struct{})
			proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.Gate(open) })
			late := b.Sender.Start(ops...)
			duplicate.Replies[0].Err = &watchedError{redis.ErrPoolTimeout, sync.OnceFunc(func() {
				close(open)
				<-late.Done
			})}
			wantNoReply(t, Collect(late, duplicate), len(ops), script.Unknown)
		})
	}
}
