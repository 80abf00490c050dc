package interop

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Redisson does not know of the advisory queue in which Go clients wait.
func TestContention(t *testing.T) {
	skipInCore(t)
	for _, s := range sites {
		for _, kind := range []string{"lock", "write", "semaphore"} {
			t.Run(s.name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				p := &pair{T: t, site: s, java: s.client(t, "Java", settings{}).(*remoteClient)}
				p.name = fmt.Sprintf("contention-%d", lockNumber.Add(1))
				bothSidesGetTurns(p, kind)
			})
		}
		for _, k := range kinds {
			if k.in("lock write") {
				t.Run(s.name+"/"+k.java+": frozen waiter", func(t *testing.T) {
					t.Parallel()
					frozenWaiter(newMatch(t, s, k, "frozen waiter"))
				})
			}
		}
	}
}

// A contender acquires a lock or its only permit, and returns the function that releases
// it.
type contender func() (release func() error, err error)

func (p *pair) goContender(kind string) contender {
	c := p.client(settings{})
	return func() (func() error, error) {
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		var h holdfast.Hold
		var err error
		switch kind {
		case "lock":
			h, err = c.RLock(p.name).Lock(ctx)
		case "write":
			h, err = c.ReadWriteLock(p.name).WriteLock().Lock(ctx)
		default:
			h, err = c.Semaphore(p.name).Acquire(ctx, 1)
		}
		return func() error { return h.Unlock(context.Background()) }, err
	}
}

func (p *pair) javaContender(kind string) contender {
	acquire, release := "lock", "unlock"
	if kind == "semaphore" {
		acquire, release = "acquire", "release"
	}
	thread := fmt.Sprintf("worker-%d", workerNumber.Add(1))
	do := func(op string) error {
		_, err := p.java.agent.call(request{Op: op, Client: p.java.name, Worker: thread, Kind: kind, Names: []string{p.name}, Permits: 1})
		return err
	}
	return func() (func() error, error) { return func() error { return do(release) }, do(acquire) }
}

// bothSidesGetTurns has one Java thread and four Go clients contend without pauses, until
// each has had enough turns.
func bothSidesGetTurns(p *pair, kind string) {
	const goClients, enough = 4, 20
	if kind == "semaphore" {
		p.want(kind, "set", request{Permits: 1}, "true")
	}
	contenders := []contender{p.javaContender(kind)}
	for range goClients {
		contenders = append(contenders, p.goContender(kind))
	}
	var (
		stop, inside atomic.Bool
		group        sync.WaitGroup
		turns        = make([]atomic.Int64, len(contenders))
	)
	defer group.Wait()
	defer stop.Store(true)
	for i, acquire := range contenders {
		group.Go(func() {
			for !stop.Load() {
				release, err := acquire()
				if err == nil {
					if inside.Swap(true) {
						p.Error("got two holders, want one")
					}
					pause(time.Millisecond)
					inside.Store(false)
					turns[i].Add(1)
					err = release()
				}
				if err != nil {
					p.Errorf("contender %d: %v", i, err)
					return
				}
			}
		})
	}
	counts := func() (all []int64) {
		for i := range turns {
			all = append(all, turns[i].Load())
		}
		return all
	}
	// Only the turns count that are taken once the Go clients have formed a queue.
	p.site.awaitQueued(p, p.name, 2)
	for i := range turns {
		turns[i].Store(0)
	}
	defer func() {
		results.note("contention, %s, %s: turns of Java and of each Go client: %v", kind, p.site.name, counts())
	}()
	redistest.Eventually(p, callLimit, "every contender has had its turns", func() bool { return slices.Min(counts()) >= enough })
}

// frozenWaiter has Java release a lock while the head of the advisory queue is stopped.
// The waiter behind it receives no message, and must acquire the lock all the same.
func frozenWaiter(b *match) {
	child := startVictim(b.T, "Go")
	remote, err := openRemote(child, "Go", b.site, settings{})
	if err != nil {
		b.Fatal(err)
	}
	holder, frozen := b.hand(b.site.client(b.T, "Java", settings{})), b.hand(remote)
	next := b.hand(b.site.client(b.T, "Go", settings{}))
	holder.acquire(0)
	frozenCame := frozen.begin("lock", 0, 0)
	b.site.awaitQueued(b, b.name, 1)
	nextCame := next.begin("lock", 0, 0)
	b.site.awaitQueued(b, b.name, 2)

	if err := child.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		b.Fatal(err)
	}
	if _, err := syscall.Wait4(child.cmd.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil {
		b.Fatalf("wait until the process has stopped: %v", err)
	}
	freed := holder.unlock()
	got := b.soon(nextCame, 10*time.Second)
	if got.err != nil || got.end < freed.start {
		b.Fatalf("the next waiter: got %v at %d, want the lock after %d", got.err, got.end, freed.start)
	}
	results.note("Go behind a frozen waiter, %s, %s: %.2f s", b.kind.name, b.site.name, time.Duration(got.end-freed.start).Seconds())

	if err := child.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		b.Fatal(err)
	}
	freed = next.unlock()
	if got = b.soon(frozenCame, 10*time.Second); got.err != nil || got.end < freed.start {
		b.Fatalf("the resumed waiter: got %v at %d, want the lock after %d", got.err, got.end, freed.start)
	}
	frozen.unlock()
	b.wantNothing()
}

// awaitQueued returns once the advisory queue of a lock has at least n entries.
func (s *site) awaitQueued(t testing.TB, name string, n int64) {
	t.Helper()
	redistest.Eventually(t, 10*time.Second, fmt.Sprintf("%d Go clients are queued", n), func() bool {
		return s.admin.ZCard(t.Context(), companion(name, name)+":holdfast_queue").Val() >= n
	})
}
