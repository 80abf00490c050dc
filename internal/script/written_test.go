package script

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A scribe sends copies of the commands that pass, of words alone, over a client of its own.
type scribe struct{ own *redis.Client }

func (scribe) DialHook(next redis.DialHook) redis.DialHook { return next }
func (scribe) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
func (s scribe) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		var words []any
		for _, arg := range cmd.Args() {
			words = append(words, fmt.Sprint(arg))
		}
		reply, err := s.own.Do(ctx, words...).Result()
		cmd.(interface{ SetVal(any) }).SetVal(reply)
		cmd.SetErr(err)
		return err
	}
}

// A connection may break while go-redis greets the server on it: then nothing was executed. But that is known only where an
// earlier answer has shown that we see what is written.
func TestWhatWasNotWrittenWasNotExecuted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		warm, hook bool
		lost       string // the command that the connection breaks at
		want       Class
	}{
		"greeting":                                {true, false, "HELLO", NotExecuted},
		"greeting, before any answer":             {false, false, "HELLO", Unknown},
		"greeting, with a hook that sends copies": {true, true, "HELLO", Unknown},
		"the command itself":                      {true, false, "EVALSHA", Unknown},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			const idle = 100 * time.Millisecond // after that go-redis gives a connection up by itself
			proxy, _, rdb := spoiled(t, func(o *redis.Options) { o.ConnMaxIdleTime = idle })
			if c.hook {
				own := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), MaxRetries: -1, ConnMaxIdleTime: idle})
				t.Cleanup(func() { _ = own.Close() })
				rdb.AddHook(scribe{own})
			}
			s := newSender(t, rdb)
			if c.warm {
				for _, a := range answers(t, s.Start(op(add, "warm", ""))) {
					if a.Err != nil {
						t.Fatal(a.Err)
					}
				}
			}
			proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
				if cmd.Name == c.lost {
					return faultproxy.ResetBefore
				}
				return faultproxy.Pass
			})
			time.Sleep(3 * idle)
			got := answers(t, s.Start(op(add, "a", ""), op(size, "b")))
			for _, a := range got {
				if ClassOf(a.Err) != c.want || !ConnectionLost(a.Err) {
					t.Errorf("got %v of class %d (a lost connection: %v), want class %d of a lost one", a.Err, ClassOf(a.Err), ConnectionLost(a.Err), c.want)
				}
			}
		})
	}
}
