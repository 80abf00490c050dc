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

// Go clients wait in an advisory queue that Redisson does not know. Neither side starves,
// and a suspended Go waiter does not block the queue after a release by Java. There are
// never two holders, and the suspended waiter acquires the lock after it resumes.
func TestJavaAndQueuedGoClientsAllMakeProgress(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		for _, kind := range []string{"lock", "write", "semaphore"} {
			t.Run(d.name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				f := &syncFixture{T: t, deployment: d, java: d.client(t, "Java", settings{}).(*remoteClient)}
				f.name = fmt.Sprintf("contention-%d", lockNumber.Add(1))
				bothSidesGetTurns(f, kind)
			})
		}
		for _, k := range kinds {
			if k.in("lock write") {
				t.Run(d.name+"/"+k.id+": frozen waiter", func(t *testing.T) {
					t.Parallel()
					frozenWaiter(newFixture(t, d, k, "frozen waiter"))
				})
			}
		}
	}
}

// A contender acquires a lock or its only permit, and returns the function that releases
// it.
type contender func() (release func() error, err error)

func (f *syncFixture) goContender(kind string) contender {
	c := f.client(settings{})
	return func() (func() error, error) {
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		var h holdfast.Hold
		var err error
		switch kind {
		case "lock":
			h, err = c.RLock(f.name).Lock(ctx)
		case "write":
			h, err = c.ReadWriteLock(f.name).WriteLock().Lock(ctx)
		default:
			h, err = c.Semaphore(f.name).Acquire(ctx, 1)
		}
		return func() error { return h.Unlock(context.Background()) }, err
	}
}

func (f *syncFixture) javaContender(kind string) contender {
	acquire, release := "lock", "unlock"
	if kind == "semaphore" {
		acquire, release = "acquire", "release"
	}
	thread := fmt.Sprintf("worker-%d", workerNumber.Add(1))
	do := func(op string) error {
		_, err := f.java.agent.call(request{Op: op, Client: f.java.name, Worker: thread, Kind: kind, Names: []string{f.name}, Permits: 1})
		return err
	}
	return func() (func() error, error) { return func() error { return do(release) }, do(acquire) }
}

// One Java thread and four Go clients contend without pauses. There are never two
// holders, and every contender gets 20 turns.
func bothSidesGetTurns(f *syncFixture, kind string) {
	const goClients, enough = 4, 20
	if kind == "semaphore" {
		f.want(kind, "set", request{Permits: 1}, "true")
	}
	contenders := []contender{f.javaContender(kind)}
	for range goClients {
		contenders = append(contenders, f.goContender(kind))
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
						f.Error("got two holders, want one")
					}
					time.Sleep(time.Millisecond)
					inside.Store(false)
					turns[i].Add(1)
					err = release()
				}
				if err != nil {
					f.Errorf("contender %d: %v", i, err)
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
	// Count only the turns after the Go clients have formed a queue.
	f.deployment.awaitQueued(f, f.name, 2)
	for i := range turns {
		turns[i].Store(0)
	}
	defer func() {
		results.note("contention, %s, %s: turns of Java and of each Go client: %v", kind, f.deployment.name, counts())
	}()
	redistest.Eventually(f, callLimit, "every contender has had its turns", func() bool { return slices.Min(counts()) >= enough })
}

// Java releases a lock while the process at the head of the advisory queue is suspended.
// The waiter behind it receives no message, and must still acquire the lock.
func frozenWaiter(f *fixture) {
	child := startVictim(f.T, "Go")
	remote, err := openRemote(child, "Go", f.deployment, settings{})
	if err != nil {
		f.Fatal(err)
	}
	holder, frozen := f.newHandle(f.deployment.client(f.T, "Java", settings{})), f.newHandle(remote)
	next := f.newHandle(f.deployment.client(f.T, "Go", settings{}))
	holder.acquire(0)
	frozenResult := frozen.begin("lock", 0, 0)
	f.deployment.awaitQueued(f, f.name, 1)
	nextResult := next.begin("lock", 0, 0)
	f.deployment.awaitQueued(f, f.name, 2)

	if err := child.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		f.Fatal(err)
	}
	if _, err := syscall.Wait4(child.cmd.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil {
		f.Fatalf("wait until the process has stopped: %v", err)
	}
	freed := holder.unlock()
	got := f.await(nextResult, 10*time.Second)
	if got.err != nil || got.end < freed.start {
		f.Fatalf("the next waiter: got %v at %d, want the lock after %d", got.err, got.end, freed.start)
	}
	results.note("Go behind a frozen waiter, %s, %s: %.2f s", f.kind.name, f.deployment.name, time.Duration(got.end-freed.start).Seconds())

	if err := child.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		f.Fatal(err)
	}
	freed = next.unlock()
	if got = f.await(frozenResult, 10*time.Second); got.err != nil || got.end < freed.start {
		f.Fatalf("the resumed waiter: got %v at %d, want the lock after %d", got.err, got.end, freed.start)
	}
	frozen.unlock()
	f.wantNoKeys()
}

// awaitQueued returns once the advisory queue of a lock has at least n entries.
func (d *deployment) awaitQueued(t testing.TB, name string, n int64) {
	t.Helper()
	redistest.Eventually(t, 10*time.Second, fmt.Sprintf("%d Go clients are queued", n), func() bool {
		return d.admin.ZCard(t.Context(), prefixedName(name, name)+":holdfast_queue").Val() >= n
	})
}
