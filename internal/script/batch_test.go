package script

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The operations of one call run in order, and each gets its own reply. A Redis error or
// a Lua error in one of them does not stop the others. WRONGTYPE has the class Refused.
func TestAnErrorAffectsOnlyItsOwnOperation(t *testing.T) {
	t.Parallel()
	onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
		if err := rdb.Set(t.Context(), "{tag}text", "x", 0).Err(); err != nil {
			t.Fatal(err)
		}
		got := awaitReplies(t, newSender(t, rdb).Start(
			op(add, "{tag}a", "first"),
			op(size, "{tag}text"), // WRONGTYPE
			op(luaError, "{tag}a"),
			op(add, "{tag}b", "second"),
			op(add, "{tag}a", "third"),
		))
		for i, want := range []string{"[1 first] <nil>", "[] WRONGTYPE", "[] ", "[1 second] <nil>", "[2 third] <nil>"} {
			if s := fmt.Sprint(got[i].Values, " ", got[i].Err); !strings.HasPrefix(s, want) {
				t.Errorf("operation %d: got %s, want %s", i+1, s, want)
			}
		}
		if ClassOf(got[1].Err) != Refused {
			t.Errorf("WRONGTYPE: got class %d, want Refused", ClassOf(got[1].Err))
		}
	})
}

// 500 callers send concurrently, so their operations are batched. Each operation is
// executed once, and its reply reaches the right caller.
func TestConcurrentCallersEachGetTheirOwnReply(t *testing.T) {
	t.Parallel()
	onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
		s := newSender(t, rdb)
		var wg sync.WaitGroup
		for i := range 500 {
			wg.Go(func() {
				key := "k" + strconv.Itoa(i)
				for n := 1; n <= 3; n++ {
					got := awaitReplies(t, s.Start(op(add, key, key)))
					if v := fmt.Sprint(got[0].Values); got[0].Err != nil || v != fmt.Sprintf("[%d %s]", n, key) {
						t.Errorf("%s: got %v, %v, want execution number %d", key, v, got[0].Err, n)
					}
				}
			})
		}
		wg.Wait()
	})
}

// After SCRIPT FLUSH, the Sender resends the call with EVAL, and it is executed once.
func TestNoScriptIsFollowedByTheProgramsSource(t *testing.T) {
	t.Parallel()
	onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
		s := newSender(t, rdb)
		for n := range 3 {
			flushScripts(t, rdb)
			got := awaitReplies(t, s.Start(op(add, "{x}", ""), op(add, "{x}", "")))
			if got[0].Err != nil || got[1].Err != nil || got[1].Values[0] != int64(2*n+2) {
				t.Errorf("got %v, want count %d", got, 2*n+2)
			}
		}
	})
}

// Keys in two slots of one node are sent as two commands in a pipeline. Both get
// NOSCRIPT, and each is then executed once.
func TestEachCommandOfAPipelineIsResentAfterNoScript(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 1, 0)
	keys := twoKeysOn(cluster, cluster.Nodes[0], "a")
	rdb := cluster.Client(t)
	refused := 0
	rdb.AddHook(redistest.Hook{Pipeline: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			if len(cmds) > 1 && redis.HasErrorPrefix(cmd.Err(), "NOSCRIPT") {
				refused++
			}
		}
		return err
	}})
	s := newSender(t, rdb)
	for n := range int64(3) {
		flushScripts(t, rdb)
		got := awaitReplies(t, s.Start(op(add, keys[0], ""), op(add, keys[1], ""), op(add, keys[0], "")))
		for i, want := range []int64{2*n + 1, n + 1, 2*n + 2} {
			if got[i].Err != nil || got[i].Values[0] != want {
				t.Errorf("operation %d: got %v %v, want count %d", i+1, got[i].Values, got[i].Err, want)
			}
		}
		if refused != 2*(int(n)+1) {
			t.Errorf("got %d NOSCRIPT in pipelines of several commands, want two for each call", refused)
		}
	}
}

// An operation whose Expired function returns true is left out of its batch, and the
// other operations are sent. Its class is Unknown, because an earlier send may have been
// executed.
func TestAnExpiredOperationIsNotSent(t *testing.T) {
	t.Parallel()
	onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
		expired := op(add, "{tag}expired", "")
		expired.Expired = func() bool { return true }
		s := newSender(t, rdb)
		for _, ops := range [][]Op{{expired}, {expired, op(add, "{tag}a", "")}} {
			got := awaitReplies(t, s.Start(ops...))
			if ClassOf(got[0].Err) != Unknown || len(got) > 1 && got[1].Err != nil {
				t.Errorf("got %v, want an unknown outcome only for the first operation", got)
			}
		}
		if n := rdb.Exists(t.Context(), "{tag}expired").Val(); n != 0 {
			t.Error("the expired operation: got an execution, want none")
		}
	})
}

// A plain client may reach a cluster through a proxy. After CROSSSLOT, the operations are
// resent separately, and the Topology remembers that slots matter.
func TestABatchIsSplitAfterCrossSlot(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 1, 0)
	rdb := cluster.Nodes[0].Client(t)
	s := newSender(t, rdb)
	got := awaitReplies(t, s.Start(op(add, "a", ""), op(add, "b", ""), op(add, "a", "")))
	if got[0].Err != nil || got[1].Err != nil || got[2].Err != nil || got[2].Values[0] != int64(2) {
		t.Errorf("got %v, want three successes", got)
	}
	if !s.Topology.UsesSlots() {
		t.Error("UsesSlots: got false, want true")
	}
}

// A migrating slot refuses a command for an existing and a missing key. Sent separately,
// the first operation runs on the source node, and the second follows ASK.
func TestABatchIsSplitWhileItsSlotMigrates(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	rdb := cluster.Client(t)
	s := newSender(t, rdb)
	awaitReplies(t, s.Start(op(add, "{s}here", "")))
	from := cluster.MasterOf("{s}")
	to := cluster.Nodes[0]
	if to == from {
		to = cluster.Nodes[1]
	}
	slot, err := from.Do(t.Context(), "CLUSTER", "KEYSLOT", "{s}").Int()
	if err != nil {
		t.Fatal(err)
	}
	if err := cluster.BeginMove(t.Context(), slot, from, to); err != nil {
		t.Fatal(err)
	}
	got := awaitReplies(t, s.Start(op(add, "{s}here", ""), op(add, "{s}there", "")))
	if got[0].Err != nil || got[1].Err != nil {
		t.Errorf("got %v, want two successes", got)
	}
}

// finishCalls closes Done of a call that has all its replies. It returns the call that
// still has a command to resend, which finishes once no command is left.
func TestACallFinishesWhileAnotherOfItsBatchIsResent(t *testing.T) {
	pool := new(workerPool)
	complete, resent := &Call{Done: make(chan struct{}), pool: pool}, &Call{Done: make(chan struct{}), pool: pool}
	rest := finishCalls([]*Call{complete, resent}, []*command{{items: []item{{call: resent}}}})
	select {
	case <-complete.Done:
	default:
		t.Error("the call with all its replies: got unfinished, want finished")
	}
	select {
	case <-resent.Done:
		t.Error("the call that is resent: got finished, want unfinished")
	default:
	}
	if !slices.Equal(rest, []*Call{resent}) || len(finishCalls(rest, nil)) > 0 {
		t.Errorf("unfinished calls: got %v, want the one that is resent, and then none", rest)
	}
}

// If every command of a pipeline gets NOSCRIPT, only the first is resent with the source.
// Each operation is executed once.
func TestAPipelineLoadsTheProgramOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		s := NewSender(rdb, program)
		s.Configure(t.Context(), Options{NoBatching: true})
		s.Topology.hooks.Store(pipelinesSafe)
		t.Cleanup(s.Close)
		for _, reply := range awaitReplies(t, s.Start(op(add, "a", ""), op(add, "b", ""), op(add, "c", ""))) {
			if v, err := reply.Ints(1); err != nil || v[0] != 1 {
				t.Errorf("got %v, %v, want one execution", v, err)
			}
		}
		if stats := rdb.Info(t.Context(), "commandstats").Val(); !strings.Contains(stats, "cmdstat_eval:calls=1,") {
			t.Errorf("got %q, want one EVAL", stats)
		}
	})
}

// The first batch waits for checkPipelines. Call.Sent, where a trust window starts, is
// the time after that check.
func TestTheCheckOfPipelinesDoesNotShortenTheTrustWindow(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy, _, rdb := startProxiedServer(t)
		s := NewSender(rdb, program)
		t.Cleanup(s.Close)
		const delay = 40 * time.Millisecond
		proxy.OnNew("EVAL", faultproxy.DelayReply(delay))
		start, call := time.Now(), s.Start(op(add, "a", ""), op(add, "b", ""))
		awaitReplies(t, call)
		if got := call.Sent.Sub(start); got < delay {
			t.Errorf("got Sent %v after the start, want at least %v", got, delay)
		}
	})
}

// Redis refuses a whole command if the ACL forbids one of its keys. The operations are
// then resent separately, and the permitted ones are executed once.
func TestAForbiddenKeyFailsOnlyItsOwnOperation(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		if err := server.Do(t.Context(), "ACL", "SETUSER", "u", "on", ">p", "~ok:*", "&*", "+@all").Err(); err != nil {
			t.Fatal(err)
		}
		rdb := redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "u", Password: "p"})
		t.Cleanup(func() { _ = rdb.Close() })
		s := newSender(t, rdb)
		for range 2 { // before and after Redis has cached the program
			got := awaitReplies(t, s.Start(op(add, "ok:n", "x"), op(release, "ok:a", "a", ""), op(release, "no:b", "b", ""), op(release, "ok:c", "c", "")))
			for i, reply := range got {
				if _, err := reply.Ints(1); (i == 2) != (err != nil && strings.HasPrefix(err.Error(), "NOPERM")) {
					t.Errorf("operation %d: got %v, %v, want NOPERM only for operation 3", i+1, reply.Values, err)
				}
			}
		}
		if n := server.Do(t.Context(), "GET", "ok:n").Val(); n != "2" {
			t.Errorf("executions of the permitted operation: got %v, want 2", n)
		}
	})
}
