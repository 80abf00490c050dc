package rlock

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
)

// restoring is a sender that takes free locks with RESTORE.
func restoring(t *testing.T, rdb *redis.Client) *script.Sender {
	t.Helper()
	redistest.NeedRedis(t, 7, 0, "older ones take no dump of version 10")
	sender := scripts.Open(t, rdb, Verbs()...)
	scripts.UntilRestored(t, rdb, func() {
		scripts.Run(sender, Driver{}.Acquire("warm", me, second, 0))
		scripts.Run(sender, Driver{}.Release("warm", me, 0, ""))
	})
	scripts.Run(sender, Driver{}.Release("warm", me, 0, ""))
	return sender
}

// RESTORE leaves the bytes that the script leaves, whatever encoding the server chooses for them.
func TestRestoreLeavesTheSame(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		byRestore, byScript := restoring(t, rdb), scripts.Open(t, rdb, Verbs()...)
		for _, n := range []int{1, 41, 63, 64, 65, 300, 20000} {
			owner := strings.Repeat("x", n)
			acquire := func(name string) script.Op { return Driver{}.Acquire(name, owner, time.Minute, 0) }
			for name, sender := range map[string]*script.Sender{"restored": byRestore, "scripted": byScript} {
				if got := scripts.Run(sender, acquire(name)); got != "1 1" {
					t.Fatalf("an owner of %d bytes, %s: got %q", n, name, got)
				}
			}
			got, want := rdb.Dump(t.Context(), "restored").Val(), rdb.Dump(t.Context(), "scripted").Val()
			if got != want || got == "" {
				t.Errorf("an owner of %d bytes: got %q, want %q", n, got, want)
			}
			if ttl := rdb.PTTL(t.Context(), "restored").Val(); ttl > time.Minute || ttl < 30*time.Second {
				t.Errorf("an owner of %d bytes: got a TTL of %v", n, ttl)
			}
			rdb.Del(t.Context(), "restored", "scripted")
		}
	})
}

// Several that go out together have each its own answer.
func TestRestoresOfABatch(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		sender := restoring(t, rdb)
		rdb.HSet(t.Context(), "lock-3", you, 1)
		rdb.Set(t.Context(), "lock-5", "text", 0)
		var calls []*script.Call
		for i := range 300 {
			calls = append(calls, sender.Start(Driver{}.Acquire(fmt.Sprint("lock-", i), me, time.Minute, 0)))
		}
		for i, call := range calls {
			<-call.Done
			want := "1 1"
			switch i {
			case 3:
				want = "0 -1"
			case 5:
				want = "WRONGTYPE"
			}
			got := strings.Trim(fmt.Sprint(call.Replies[0].Values), "[]")
			if err := call.Replies[0].Err; err != nil {
				got = err.Error()
			}
			if !strings.HasPrefix(got, want) {
				t.Errorf("lock-%d: got %q, want %q", i, got, want)
			}
		}
	})
}

// Who has given up has the lock taken back for as long as a lease. So a refusal that comes later than that is not followed by a script,
// which might take it after that.
func TestRestoreIsRefusedTooLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		rdb := redistest.NewClient(&redis.Options{Addr: proxy.Addr()})
		t.Cleanup(func() { _ = rdb.Close() })
		sender := restoring(t, rdb)
		if err := server.Do(t.Context(), "HSET", key, you, 1).Err(); err != nil {
			t.Fatal(err)
		}
		const lease = 50 * time.Millisecond
		var scripted atomic.Bool
		proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Name == "RESTORE" {
				return faultproxy.DelayReply(2 * lease)
			}
			scripted.Store(true)
			return faultproxy.Pass
		})
		call := sender.Start(Driver{}.Acquire(key, me, lease, 0))
		<-call.Done
		if err := call.Replies[0].Err; script.ClassOf(err) != script.NotExecuted {
			t.Errorf("got %v, %v, want an error that says that nothing was executed", call.Replies[0].Values, err)
		}
		if scripted.Load() {
			t.Error("a script followed")
		}
	})
}

// Where RESTORE is forbidden, or no command, locks are taken by script, and nobody sees an error.
func TestRestoreIsForbidden(t *testing.T) {
	for name, open := range map[string]func(t *testing.T, rdb *redis.Client) *script.Sender{
		"from the start": func(t *testing.T, rdb *redis.Client) *script.Sender { return scripts.Open(t, rdb, Verbs()...) },
		"later":          restoring,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			rdb := server.Client(t)
			sender := open(t, rdb)
			if err := server.Do(t.Context(), "ACL", "SETUSER", "default", "-restore").Err(); err != nil {
				t.Fatal(err)
			}
			for i := range 500 {
				if got := scripts.Run(sender, Driver{}.Acquire(key, me, second, 0)); got != "1 1" {
					t.Fatalf("acquire %d: got %q", i, got)
				}
				if got := scripts.Run(sender, Driver{}.Release(key, me, 0, "")); got != "1 0" {
					t.Fatalf("release %d: got %q", i, got)
				}
			}
			entries, err := server.Do(t.Context(), "ACL", "LOG").Slice()
			if err != nil || len(entries) > 1 || len(entries) == 1 && !strings.Contains(fmt.Sprint(entries[0]), "count 1 ") {
				t.Errorf("ACL LOG has %v, %v, want one refusal", entries, err)
			}
			if n := rdb.DBSize(t.Context()).Val(); n != 0 {
				t.Errorf("%d keys are left", n)
			}
		})
	}
}

// A hook of the Redis client may change the keys of some commands and not of others.
func TestRestoreBesideAHookThatMovesKeys(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		sender := scripts.Open(t, rdb, Verbs()...)
		rdb.AddHook(mover{})
		for i := range 500 {
			if got := scripts.Run(sender, Driver{}.Acquire(key, me, second, 0)); got != "1 1" {
				t.Fatalf("acquire %d: got %q", i, got)
			}
			if got := scripts.Run(sender, Driver{}.Release(key, me, 0, "")); got != "1 0" {
				t.Fatalf("release %d: got %q", i, got)
			}
		}
		if stats := rdb.Info(t.Context(), "commandstats").Val(); !trialOnly.MatchString(stats) {
			t.Errorf("got %q, want RESTORE tried and given up", stats)
		}
	})
}

// trialOnly matches a whole trial, or its first RESTORE, which Redis 6.2 rejects.
var trialOnly = regexp.MustCompile(`cmdstat_restore:calls=(1|32),`)

// A mover gives scripts that go alone another key.
type mover struct{}

func (mover) DialHook(next redis.DialHook) redis.DialHook { return next }

func (mover) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (mover) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if strings.HasPrefix(cmd.Name(), "eval") {
			cmd.Args()[3] = "moved " + fmt.Sprint(cmd.Args()[3])
		}
		return next(ctx, cmd)
	}
}

// A proxy, or whoever runs the server, may not know the command.
func TestRestoreIsNoCommand(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "--rename-command", "restore", "")
	rdb := server.Client(t, func(o *redis.Options) { // with nothing in its greeting that servers may refuse
		o.DisableIdentity, o.MaintNotificationsConfig = true, &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	})
	sender := scripts.Open(t, rdb, Verbs()...)
	for i := range 500 {
		if got := scripts.Run(sender, Driver{}.Acquire(key, me, time.Minute, 0)); got != "1 1" {
			t.Fatalf("acquire %d: got %q", i, got)
		}
		if got := scripts.Run(sender, Driver{}.Release(key, me, 0, "")); got != "1 0" {
			t.Fatalf("release %d: got %q", i, got)
		}
	}
	if stats := rdb.Info(t.Context(), "errorstats").Val(); strings.Count(stats, "errorstat_ERR:count=1\r\n") != 1 {
		t.Errorf("got %q, want one refusal", stats)
	}
}
