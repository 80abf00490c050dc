package rlock_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/rlock"
)

// BenchmarkPairs measures the transport cost of an acquire and its release, without
// owners, wait queues or the watchdog.
//
//	set     SET NX and a script that deletes, as in libraries without reentrancy
//	caller  the plain lock's scripts, sent on the calling goroutine
//	sender  the same scripts, sent through a Sender
//	three   the scripts of a multi lock with three members, sent on the calling goroutine
func BenchmarkPairs(b *testing.B) {
	variants := []struct {
		name string
		open func(b *testing.B, rdb *redis.Client) func(ctx context.Context, key string) error
	}{{"set", bySet}, {"caller", byCaller}, {"sender", bySender}, {"three", threeByCaller}}
	for _, callers := range []int{1, 16, 128} {
		for _, variant := range variants {
			b.Run(fmt.Sprintf("%s/%d", variant.name, callers), func(b *testing.B) {
				rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(b).Addr()})
				defer rdb.Close()
				pair := variant.open(b, rdb)
				var group sync.WaitGroup
				b.ResetTimer()
				for i := range callers {
					group.Go(func() {
						for n := i; n < b.N; n += callers {
							if err := pair(context.Background(), "pairs:"+strconv.Itoa(n%(16*callers))); err != nil {
								b.Error(err)
								return
							}
						}
					})
				}
				group.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "pairs/s")
			})
		}
	}
}

const owner = "5d0c8b2e-0000-4000-8000-000000000000:1"

func bySet(_ *testing.B, rdb *redis.Client) func(context.Context, string) error {
	release := redis.NewScript(`if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0`)
	return func(ctx context.Context, key string) error {
		if err := rdb.SetNX(ctx, key, owner, 30*time.Second).Err(); err != nil {
			return err
		}
		return release.Run(ctx, rdb, []string{key}, owner).Err()
	}
}

// ops returns the operations of a plain lock.
func ops(key string) (acquire, release script.Op) {
	return rlock.Driver{}.Acquire(key, owner, 30*time.Second, 0), rlock.Driver{}.Release(key, owner, 0, "PUBLISH")
}

// newDirectSend returns a function that sends operations in the format of a Sender, but
// on the calling goroutine. Several operations need an Atomic or Batch variant as s.
func newDirectSend(b *testing.B, rdb *redis.Client) func(ctx context.Context, s *script.Script, ops ...script.Op) error {
	sha := loadProgram(b, rdb.Options().Addr)
	return func(ctx context.Context, s *script.Script, ops ...script.Op) error {
		args := []any{"evalsha", sha, len(ops)}
		for _, op := range ops {
			args = append(args, op.Keys[0])
		}
		if len(ops) > 1 {
			args = append(args, len(ops))
		}
		for _, op := range ops {
			args = append(args, op.Args...)
		}
		return rdb.Process(ctx, redis.NewCmd(ctx, append(args, s.Name)...))
	}
}

// loadProgram loads the plain lock's scripts through a Sender, and returns the hash with
// which the Sender calls them.
func loadProgram(b *testing.B, addr string) (sha string) {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		if cmds[0].Name() == "evalsha" {
			sha = fmt.Sprint(cmds[0].Args()[1])
		}
		return send()
	}))
	if err := bySender(b, rdb)(b.Context(), "pairs"); err != nil {
		b.Fatal(err)
	}
	return sha
}

func threeByCaller(b *testing.B, rdb *redis.Client) func(context.Context, string) error {
	send := newDirectSend(b, rdb)
	return func(ctx context.Context, key string) error {
		var acquires, releases [3]script.Op
		for i := range acquires {
			acquires[i], releases[i] = ops(key + ":" + strconv.Itoa(i))
		}
		if err := send(ctx, acquires[0].Script.Atomic, acquires[:]...); err != nil {
			return err
		}
		return send(ctx, releases[0].Script.Batch, releases[:]...)
	}
}

func byCaller(b *testing.B, rdb *redis.Client) func(context.Context, string) error {
	send := newDirectSend(b, rdb)
	return func(ctx context.Context, key string) error {
		acquire, release := ops(key)
		if err := send(ctx, acquire.Script, acquire); err != nil {
			return err
		}
		return send(ctx, release.Script, release)
	}
}

func bySender(b *testing.B, rdb *redis.Client) func(context.Context, string) error {
	sender := script.NewSender(rdb, script.NewProgram(rlock.Scripts()...))
	b.Cleanup(sender.Close)
	return func(_ context.Context, key string) error {
		acquire, release := ops(key)
		for _, op := range []script.Op{acquire, release} {
			call := sender.Start(op)
			<-call.Done
			if err := call.Replies[0].Err; err != nil {
				return err
			}
		}
		return nil
	}
}
