package errorrules

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var seeds = flag.Uint64("seeds", 3, "the number of seeds of TestNoReplyCausesAPanic")

// Every public call runs while a proxy corrupts replies and pub/sub messages, or replaces
// them with refusals. A call may then return anything, but it must return, and the clients
// must work again afterwards. A panic on any goroutine ends the test binary.
func TestNoReplyCausesAPanic(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		redistest.RunVirtual(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newCorruptibleWorld(t, seed)
			w.run(append(allRows(), contendedRows(seed)...), func() { w.Proxy.Corrupt(0.05 + 0.1*float64(seed%5)) })
			w.Proxy.Corrupt(0)
			if w.Proxy.Corrupted() == 0 {
				t.Error("got no corrupted reply, want some")
			}
			w.wantWorkingClients()
		})
	}
}

// Random corruption rarely gives a particular reply to a call that sends one request. Here
// every script gets each status and several lengths.
func TestEveryCallSurvivesRepliesOfAnotherScript(t *testing.T) {
	t.Parallel()
	for _, numbers := range [][]int64{{}, {1}, {-1, 0}, {0, 0}, {1, -1}, {2, 1}, {0, 1, 3}, make([]int64, 9)} {
		redistest.RunVirtual(t, fmt.Sprint(numbers), func(t *testing.T) {
			reply := make([]any, len(numbers))
			for i, n := range numbers {
				reply[i] = n
			}
			var active, replaced atomic.Bool
			replace := redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
				err := send()
				if !active.Load() {
					return err
				}
				time.Sleep(100 * time.Millisecond) // some replies ask for an immediate retry
				for _, cmd := range cmds {
					if strings.HasPrefix(cmd.Name(), "eval") {
						cmd.(interface{ SetVal(any) }).SetVal(reply)
						replaced.Store(true)
					}
				}
				return err
			})
			// Without batching, the reply reaches the decoder of each operation.
			w := &world{Env: &fixture.Env{T: t, Server: redistest.Start(t)}}
			for i := range w.faulty {
				rdb := w.Dial(w.Server.Addr())
				rdb.AddHook(replace)
				w.faulty[i], w.direct[i] = w.NewClient(rdb, holdfast.WithoutBatching()), w.DirectClient()
			}
			w.run(allRows(), func() { active.Store(true) })
			active.Store(false)
			if !replaced.Load() {
				t.Error("got no replaced reply, want some")
			}
			w.wantWorkingClients()
		})
	}
}

// run sets up the rows, begins the fault, and waits for their calls to return.
func (w *world) run(rows []row, beginFault func()) {
	ctx, cancel := context.WithTimeout(w.Context(), setUpTime+deadline)
	defer cancel()
	begun := make(chan struct{})
	var calls sync.WaitGroup
	for _, r := range rows {
		calls.Go(func() {
			call := r.setUp(&cell{w.T, ctx, r.name, w.faulty, w.direct})
			<-begun
			_ = call()
		})
	}
	time.Sleep(setUpTime)
	beginFault()
	close(begun)
	calls.Wait()
}

func (w *world) wantWorkingClients() {
	w.Helper()
	for i, client := range w.faulty {
		err := client.RLock(fmt.Sprint("afterwards", i)).Do(w.Context(), noWork, holdfast.WithWait(time.Minute))
		if err != nil {
			w.Errorf("client %d, after the fault: got %v, want nil", i, err)
		}
	}
}

// newCorruptibleWorld returns a world whose faulty clients do background work frequently.
// The seed selects their protocol, the type of server, and whether they have a recovery
// delay.
func newCorruptibleWorld(t *testing.T, seed uint64) *world {
	const lease = 3 * time.Second
	protocol, cluster := 2+int(seed%2), seed%3 == 2
	w := &world{Env: &fixture.Env{T: t}}
	if cluster {
		w.Server = redistest.StartClusterNode(t)
	} else {
		w.Server = redistest.Start(t)
	}
	w.Proxy = faultproxy.New(t, w.Server.Addr(), seed)
	options := fixture.NewRecorder().Options(fixture.WithDetection, holdfast.WithWatchdogTimeout(lease))
	// A corrupt reply can make a single server look like a sharding proxy, where a client
	// with a recovery delay refuses all locks from then on.
	if cluster && seed%4 >= 2 {
		options = append(options, holdfast.WithRecoveryDelay(lease))
	}
	for i := range w.faulty {
		var rdb redis.UniversalClient
		if cluster {
			rdb = w.ClusterClientBehindProxy(func(o *redis.ClusterOptions) { o.Protocol = protocol })
		} else {
			rdb = w.Dial(w.Proxy.Addr(), func(o *redis.Options) { o.Protocol = protocol })
		}
		w.faulty[i], w.direct[i] = w.NewClient(rdb, options...), w.DirectClient()
	}
	w.MustUnlock(w.MustLock(w.faulty[0].RLock("warm-up"))) // waits for the recovery delay
	return w
}

// contendedRows returns rows in which callers of all clients compete until the deadline.
// They reach the queues, the local handoff and the probes of waiting calls.
func contendedRows(seed uint64) (rows []row) {
	type use func(ctx context.Context, c [3]*holdfast.Client, name string, work func(context.Context) error) error
	uses := map[string]use{
		"semaphore": func(ctx context.Context, c [3]*holdfast.Client, name string, work func(context.Context) error) error {
			return c[0].Semaphore(name, holdfast.WithInitialPermits(3)).Do(ctx, 2, work)
		},
		"limiter": func(ctx context.Context, c [3]*holdfast.Client, name string, _ func(context.Context) error) error {
			return c[0].RateLimiter(name, 3, 300*time.Millisecond).Acquire(ctx, 2)
		},
	}
	for kind, open := range lockKinds {
		uses[kind] = func(ctx context.Context, c [3]*holdfast.Client, name string, work func(context.Context) error) error {
			return open(c, name).Do(ctx, work)
		}
	}
	for kind, use := range uses {
		for caller := range uint64(4) {
			random := rand.New(rand.NewPCG(seed, caller))
			pause := func(context.Context) error {
				time.Sleep(time.Millisecond << random.IntN(10))
				return nil
			}
			rows = append(rows, row{name: "contended/" + kind, setUp: func(c *cell) func() error {
				clients := [3]*holdfast.Client{c.faulty[caller%3], c.faulty[(caller+1)%3], c.faulty[(caller+2)%3]}
				return func() error {
					for c.ctx.Err() == nil {
						ctx, cancel := context.WithTimeout(c.ctx, 50*time.Millisecond<<random.IntN(7))
						_ = use(ctx, clients, c.name, pause)
						cancel()
						_ = pause(ctx)
					}
					return nil
				}
			}})
		}
	}
	return rows
}
