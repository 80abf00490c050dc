package interop

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A syncFixture has a client of each side and a unique name for a semaphore or latch.
type syncFixture struct {
	*testing.T
	deployment *deployment
	java       *remoteClient
	goSide     *holdfast.Client
	name       string
}

// Go and Java clients share the permits of a semaphore and the count of a latch. Each
// side sees the other's changes, waiters proceed after the other side's release or
// count-down, and a Java waiter gets the expired permits of a closed Go client.
func TestSemaphoresAndLatchesAreSharedWithRedisson(t *testing.T) {
	for _, d := range deployments {
		for kind, run := range map[string]func(*syncFixture){
			"semaphore": sharedSemaphore, "permits": sharedPermitSemaphore, "latch": sharedLatch,
			"semaphore: closed holder": permitsOfAClosedClient,
		} {
			t.Run(d.name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				f := &syncFixture{T: t, deployment: d, java: d.client(t, "Java", settings{}).(*remoteClient), name: fmt.Sprintf("%s-%d", strings.Fields(kind)[0], clientNumber.Add(1))}
				if d.cluster != nil { // one deployment covers the longest name
					f.name += strings.Repeat("x", 4096-len(f.name))
				}
				f.goSide = f.client(settings{})
				run(f)
				t.Logf("remaining keys: %.80q", d.serverOf(f.name).Do(t.Context(), "KEYS", "*"+f.name+"*").Val())
			})
		}
	}
}

// client returns a new Go client, which is closed when the test ends.
func (f *syncFixture) client(with settings) *holdfast.Client {
	f.Helper()
	c, err := openGo(f.deployment.rdb(), with)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(c.close)
	return c.client
}

// begin starts an operation on a new Java thread.
func (f *syncFixture) begin(kind, op string, with request) <-chan reply {
	with.Op, with.Kind, with.Client, with.Names = op, kind, f.java.name, []string{f.name}
	with.Worker = fmt.Sprintf("worker-%d", workerNumber.Add(1))
	return f.java.agent.send(with)
}

// await waits for a reply and returns its value as JSON.
func (f *syncFixture) await(replied <-chan reply) string {
	f.Helper()
	select {
	case got := <-replied:
		if got.Error != "" {
			f.Fatalf("Java: %s: %s", got.Error, got.Message)
		}
		return string(got.Value)
	case <-time.After(20 * time.Second):
		f.Fatal("timed out waiting for Java's reply")
		return ""
	}
}

// want runs an operation in Java and checks its JSON value.
func (f *syncFixture) want(kind, op string, with request, want string) {
	f.Helper()
	if got := f.await(f.begin(kind, op, with)); got != want {
		f.Errorf("Java's %s: got %s, want %s", op, got, want)
	}
}

// must stops the test if err is not nil.
func (f *syncFixture) must(op string, err error) {
	f.Helper()
	if err != nil {
		f.Fatalf("%s: %v", op, err)
	}
}

// awaitSubscribers waits until the channel has at least n subscribers.
func (f *syncFixture) awaitSubscribers(channel string, n int64) {
	f.Helper()
	redistest.Eventually(f, 15*time.Second, "the waiters have subscribed", func() bool { return f.deployment.subscribers(f, f.name, channel) >= n })
}

// Each side sees the permits that the other sets, acquires, adds and drains, and a waiter
// gets the permits that the other side releases.
func sharedSemaphore(f *syncFixture) {
	ctx, s := f.Context(), f.goSide.Semaphore(f.name)
	channel := prefixedName("redisson_sc", f.name)
	f.want("semaphore", "set", request{Permits: 3}, "true")
	if ok, err := s.TrySetPermits(ctx, 9); ok || err != nil {
		f.Errorf("TrySetPermits after Java's: got %v, %v, want false", ok, err)
	}
	h, err := s.Acquire(ctx, 2)
	f.must("Acquire", err)
	f.want("semaphore", "available", request{}, "1")
	f.want("semaphore", "tryAcquire", request{Permits: 2}, "false")
	javaWait := f.begin("semaphore", "acquire", request{Permits: 2})
	f.awaitSubscribers(channel, 1)
	f.must("Unlock", h.Unlock(ctx))
	f.await(javaWait)

	pending := make(chan error, 1)
	go func() {
		h, err := s.Acquire(ctx, 3)
		if err == nil {
			err = h.Unlock(ctx)
		}
		pending <- err
	}()
	f.awaitSubscribers(channel, 1)
	f.want("semaphore", "release", request{Permits: 2}, "true")
	f.must("Acquire once Java has released", <-pending)
	f.want("semaphore", "add", request{Permits: -1}, "true")
	f.must("AddPermits", s.AddPermits(ctx, 2))
	f.want("semaphore", "available", request{}, "4")
	f.want("semaphore", "drain", request{}, "4")
	f.must("AddPermits after Java's drain", s.AddPermits(ctx, 4))
	if free, held, err := s.Permits(ctx); free != 4 || held != 0 || err != nil {
		f.Errorf("Permits: got %d free, %d held, %v, want 4 and 0", free, held, err)
	}
}

// The permits of a closed Go client expire, and a Java waiter is woken for them.
func permitsOfAClosedClient(f *syncFixture) {
	ctx := f.Context()
	survivor := f.client(settings{watchdog: redistest.ShortLease}).Semaphore(f.name, holdfast.WithInitialPermits(3))
	one, err := survivor.Acquire(ctx, 1) // its renewals reclaim expired permits
	f.must("Acquire", err)
	victim := f.client(settings{watchdog: redistest.ShortLease})
	_, err = victim.Semaphore(f.name).Acquire(ctx, 2)
	f.must("Acquire", err)
	javaWait := f.begin("semaphore", "acquire", request{Permits: 2})
	f.awaitSubscribers(prefixedName("redisson_sc", f.name), 1)
	f.must("Close", victim.Close())
	f.await(javaWait)
	f.want("semaphore", "available", request{}, "0")
	f.must("Unlock", one.Unlock(ctx))
}

// Each side can release the other's permits by ID, and sees the other resize the
// semaphore.
func sharedPermitSemaphore(f *syncFixture) {
	ctx, s := f.Context(), f.goSide.PermitSemaphore(f.name)
	f.want("permits", "set", request{Permits: 3}, "true")
	h, err := s.Acquire(ctx, 2, holdfast.WithLease(time.Minute))
	f.must("Acquire", err)
	f.want("permits", "available", request{}, "1")
	f.want("permits", "acquired", request{}, "2")
	javaWait := f.begin("permits", "acquire", request{Permits: 3})
	f.awaitSubscribers(prefixedName("redisson_sc", f.name), 1)
	f.want("permits", "release", request{IDs: strings.Split(h.Owner(), ",")}, "2") // Java releases Go's permits
	var ids []string
	if text := f.await(javaWait); json.Unmarshal([]byte(text), &ids) != nil || len(ids) != 3 {
		f.Fatalf("Java's acquire: got %s, want three ids", text)
	}
	if free, held, err := s.Permits(ctx); free != 0 || held != 3 || err != nil {
		f.Errorf("Permits: got %d free, %d held, %v, want 0 and 3", free, held, err)
	}
	pending := make(chan error, 1)
	go func() {
		h, err := s.Acquire(ctx, 1)
		if err == nil {
			err = h.Unlock(ctx)
		}
		pending <- err
	}()
	f.must("Release of Java's permits", s.Release(ctx, ids...))
	f.must("Acquire", <-pending)
	f.must("SetPermits", s.SetPermits(ctx, 5))
	f.want("permits", "available", request{}, "5")
	f.want("permits", "resize", request{Permits: 2}, "true")
	if free, held, err := s.Permits(ctx); free != 2 || held != 0 || err != nil {
		f.Errorf("Permits: got %d free, %d held, %v, want 2 and 0", free, held, err)
	}
}

// Whichever side sets a latch, both count it down, and the waiters of both return.
// Deleting the latch in Go also releases a Java waiter.
func sharedLatch(f *syncFixture) {
	ctx, l := f.Context(), f.goSide.CountDownLatch(f.name)
	channel := "redisson_countdownlatch__channel__{" + f.name + "}"
	for _, set := range []func(){
		func() { f.want("latch", "set", request{Permits: 2}, "true") },
		func() {
			ok, err := l.TrySetCount(ctx, 2)
			if f.must("TrySetCount", err); !ok {
				f.Error("TrySetCount: got false, want true")
			}
		},
	} {
		set()
		javaWait := f.begin("latch", "await", request{})
		pending := make(chan error, 1)
		go func() { pending <- l.Wait(ctx) }()
		f.awaitSubscribers(channel, 2)
		f.must("CountDown", l.CountDown(ctx))
		f.want("latch", "count", request{}, "1")
		f.want("latch", "countDown", request{}, "true")
		f.await(javaWait)
		f.must("Wait", <-pending)
	}
	f.want("latch", "set", request{Permits: 2}, "true")
	javaWait := f.begin("latch", "await", request{})
	f.awaitSubscribers(channel, 1)
	if deleted, err := l.Delete(ctx); !deleted || err != nil {
		f.Errorf("Delete: got %v, %v, want true", deleted, err)
	}
	f.await(javaWait)
}
