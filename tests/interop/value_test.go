package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const (
	// goValue is the value of the Go side's holds. It is not valid UTF-8.
	goValue = "10.0.0.7:8080 \x00\xff"
	// longLease outlasts every test, so its end wakes neither a waiter nor an observer.
	longLease = 10 * time.Minute
)

// A Go holder's value changes nothing for Java, and is never reported for a Java holder.
// An observer sees the releases that Java publishes, and does not affect Java's waiters.
func TestValuesAndObserversWorkAlongsideRedisson(t *testing.T) {
	runValueCases(t, []testCase{
		{"Java waits for a holder with a value", "", javaWaitsForAValue},
		{"Java force-unlocks a holder with a value", "", javaForceUnlocksAValue},
		{"Java's unlock is observed", "lock fenced write", javaUnlockIsObserved},
		{"Java's force unlock is observed", "lock fenced write", javaForceUnlockIsObserved},
	})
}

// The same holds in cases that wait for a lease to expire or for an observer's poll.
func TestValuesAndObserversWorkAlongsideRedissonOverTime(t *testing.T) {
	skipInCore(t)
	runValueCases(t, []testCase{
		{"Java acquires after a value expires", "", javaFollowsAnExpiredValue},
		{"a stale value is not renewed", "", staleValueIsNotRenewed},
		{"Java's holds are observed", "", javaHoldsAreObserved},
		{"Java's downgrade is observed", "write", javaDowngradeIsObserved},
		{"Java wakes Java while observed", "", javaWakesJavaWhileObserved},
		{"a waiter with a value follows Java", "", valueFollowsJava},
	})
}

// The general cases also pass, in both directions, if the Go side has a value.
func TestLocksWithAValueAreSharedWithRedisson(t *testing.T) {
	skipInCore(t)
	var both []testCase
	for _, c := range []testCase{
		{"exclusion", "", exclusion},
		{"hold counts", "", holdCounts},
		{"names", "", names},
		{"many waiters", "", manyWaiters},
	} {
		both = append(both, testCase{c.name + "/Go first", c.kinds, c.run}, testCase{c.name + "/Java first", c.kinds, func(f *fixture) {
			f.first, f.second = f.second, f.first
			c.run(f)
		}})
	}
	runValueCases(t, both)
}

// runValueCases runs the cases in parallel, for each deployment and each kind that
// supports values. The first client is a Go client with goValue, and the second is Java.
func runValueCases(t *testing.T, cases []testCase) {
	for _, d := range deployments {
		for _, k := range append(slices.DeleteFunc(slices.Clone(kinds), kind.isGroup), fencedKind) {
			for _, c := range cases {
				if !k.in(c.kinds) {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/%s", d.name, k.name, c.name), func(t *testing.T) {
					t.Parallel()
					f := newFixture(t, d, k, c.name)
					f.first, f.second = d.client(t, "Go", settings{value: goValue}), d.client(t, "Java", settings{})
					c.run(f)
				})
			}
		}
	}
}

// Java sees an ordinary holder, waits for it and is woken by its release, while an
// observer is subscribed. Java does not poll, so only the message can wake it.
func javaWaitsForAValue(f *fixture) {
	goSide, javaSide := f.newHandle(f.first), f.newHandle(f.second)
	o := f.observe(holdfast.Holder{})
	goSide.acquire(longLease)
	o.await(goSide.holder())
	f.wantHoldCounts(f.name, goSide.field()+"=1")
	javaSide.wantTry(false)
	javaSide.wantState(true, false, 0)
	javaSide.wantTTL(longLease)

	pending := f.beginJavaWait(javaSide)
	f.wantHolder(goSide.holder())
	goSide.unlock()
	f.wantAcquired(pending)
	f.wantHolder(javaSide.holder())
	javaSide.unlock()
	f.wantHolder(holdfast.Holder{})
	f.wantNoKeys()
}

// Java's force unlock leaves the value's key behind. The value is not reported for the
// free lock or the next holder, and the former holder's Unlock deletes it.
func javaForceUnlocksAValue(f *fixture) {
	goSide, javaSide := f.newHandle(f.first), f.newHandle(f.second)
	goSide.acquire(longLease)
	f.wantHolder(goSide.holder())
	if !javaSide.force() {
		f.Fatal("forceUnlock: got false, want true")
	}
	f.wantHolder(holdfast.Holder{})
	javaSide.wantTry(true)
	f.wantHolder(javaSide.holder())
	goSide.wantUnlockRefused()
	f.wantHolder(javaSide.holder())
	javaSide.unlock()
	f.wantNoKeys()
}

func javaUnlockIsObserved(f *fixture) {
	f.wantReleaseNotifiesObserver(f.second, func(holder *handle, o *observer) {
		holder.unlock()
		o.await(holdfast.Holder{})
	})
}

func javaForceUnlockIsObserved(f *fixture) {
	f.wantReleaseNotifiesObserver(f.first, func(holder *handle, o *observer) {
		f.newHandle(f.second).force()
		o.await(holdfast.Holder{})
		holder.wantUnlockRefused() // only now, because deleting the value also notifies
	})
}

// The value expires with the lock, and the Java holder that follows has none.
func javaFollowsAnExpiredValue(f *fixture) {
	goSide, javaSide := f.newHandle(f.first), f.newHandle(f.second)
	goSide.acquire(redistest.ShortLease)
	javaSide.acquire(0)
	f.wantHolder(javaSide.holder())
	javaSide.unlock()
	f.awaitNoValue()
	f.wantNoKeys()
}

// After Java's force unlock, the former holder's watchdog does not keep the value alive.
func staleValueIsNotRenewed(f *fixture) {
	goSide := f.newHandle(f.withSettings(f.first, settings{value: goValue, watchdog: redistest.ShortLease}))
	javaSide := f.newHandle(f.second)
	goSide.acquire(0)
	javaSide.force()
	javaSide.acquire(0)
	f.wantHolder(javaSide.holder())
	f.awaitNoValue()
	javaSide.unlock()
	f.wantNoKeys()
}

// Java publishes neither an acquire nor the release of a fair lock without waiters, so
// the observer's poll has to find them.
func javaHoldsAreObserved(f *fixture) {
	javaSide := f.newHandle(f.second)
	o := f.observe(holdfast.Holder{})
	javaSide.acquire(longLease)
	o.await(javaSide.holder())
	javaSide.unlock()
	o.await(holdfast.Holder{})
	f.wantNoKeys()
}

// A write lock is free once Java has downgraded it, which Java does not publish either.
func javaDowngradeIsObserved(f *fixture) {
	writer := f.newHandle(f.second)
	writer.acquire(longLease)
	writer.as("read").acquire(longLease)
	o := f.observe(writer.holder())
	writer.unlock()
	f.wantHolder(holdfast.Holder{})
	o.await(holdfast.Holder{})
	writer.as("read").unlock()
	f.wantNoKeys()
}

// An observer does not keep one Java thread from waking another, and sees both.
func javaWakesJavaWhileObserved(f *fixture) {
	one, two := f.newHandle(f.second), f.newHandle(f.second)
	one.acquire(longLease)
	o := f.observe(one.holder())
	pending := f.beginJavaWait(two)
	one.unlock()
	f.wantAcquired(pending)
	o.await(two.holder())
	two.unlock()
	f.wantNoKeys()
}

// A waiter's value is not reported while Java holds the lock, and appears with its hold.
func valueFollowsJava(f *fixture) {
	goSide, javaSide := f.newHandle(f.first), f.newHandle(f.second)
	javaSide.acquire(longLease)
	pending := goSide.begin("lock", 0, 0)
	f.awaitWaiter(f.spec)
	o := f.observe(javaSide.holder())
	javaSide.unlock()
	f.wantAcquired(pending)
	f.wantHolder(goSide.holder())
	o.await(goSide.holder())
	goSide.unlock()
	o.await(holdfast.Holder{})
	f.wantNoKeys()
}

// holder returns what HolderOf must report while the handle's owner holds the lock. It
// assumes that a Go owner has goValue.
func (h *handle) holder() holdfast.Holder {
	if h.side == "Go" {
		return holdfast.Holder{Owner: h.owner(), Value: goValue}
	}
	return holdfast.Holder{Owner: h.field()}
}

// wantHolder checks the result of HolderOf. The zero Holder means a free lock.
func (f *fixture) wantHolder(want holdfast.Holder) {
	f.Helper()
	var wantErr error
	if want.Owner == "" {
		wantErr = holdfast.ErrNotHeld
	}
	lock := f.deployment.client(f.T, "Go", settings{}).(*goClient).lock(f.spec)
	if got, err := holdfast.HolderOf(f.Context(), lock); got != want || !errors.Is(err, wantErr) {
		f.Errorf("HolderOf: got %q, %v, want %q, %v", got, err, want, wantErr)
	}
}

func (f *fixture) awaitNoValue() {
	f.Helper()
	redistest.Eventually(f, redistest.HangTimeout, "the value's key is gone", func() bool {
		n, err := f.deployment.admin.Exists(f.Context(), valueKey(f.name)).Result()
		return err == nil && n == 0
	})
}

// beginJavaWait starts an acquisition and returns once its thread is blocked. awaitWaiter
// would mistake an observer's subscription for the waiter's.
func (f *fixture) beginJavaWait(h *handle) <-chan result {
	f.Helper()
	pending := h.begin("lock", 0, 0)
	redistest.Eventually(f, redistest.HangTimeout, "the Java waiter is blocked", h.actor.(*remoteActor).asleep)
	return pending
}

func (f *fixture) wantAcquired(pending <-chan result) {
	f.Helper()
	if got := f.await(pending, redistest.HangTimeout); got.err != nil || !got.ok {
		f.Fatalf("the waiter: got %v, %v, want the lock", got.ok, got.err)
	}
}

// wantReleaseNotifiesObserver checks that a message, and not a poll, makes an observer see
// the release of a hold of client p. release must return once the observer has yielded the
// free lock.
func (f *fixture) wantReleaseNotifiesObserver(p client, release func(holder *handle, o *observer)) {
	f.Helper()
	holder := f.newHandle(p)
	holder.acquire(longLease)
	release(holder, f.observe(holder.holder(), pollBlocker(holder.holder().Owner)))
	f.wantNoKeys()
}

// pollBlocker returns a hook that fails an observer's periodic reads of a held lock. Unlike
// the reads that a message causes, they name the owner that the observer knows.
func pollBlocker(owner string) redis.Hook {
	return redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		if slices.Contains(cmd.Args(), any(owner)) {
			return io.EOF
		}
		return next(ctx, cmd)
	}}
}

// An observer is a running call of Observe.
type observer struct {
	f      *fixture
	states <-chan holdfast.Holder
}

// observe starts an observer in a new client, and checks its first state. It returns once
// the observer has subscribed. The observer runs until the test ends, and fails it if a
// Java owner is ever reported with a value, or a Go owner without goValue.
func (f *fixture) observe(first holdfast.Holder, hooks ...redis.Hook) *observer {
	f.Helper()
	rdb := f.deployment.rdb()
	for _, hook := range hooks {
		rdb.AddHook(hook)
	}
	follower, err := openGo(rdb, settings{})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(follower.close)
	lock, name, javaID := follower.lock(f.spec), f.spec.names[0], f.second.id()
	ctx, cancel := context.WithCancel(f.Context())
	states := make(chan holdfast.Holder, 64) // more than any case has changes
	go func() {
		defer close(states)
		for got, err := range holdfast.Observe(ctx, lock) {
			want := holdfast.Holder{Owner: got.Owner}
			if got.Owner != "" && !strings.HasPrefix(got.Owner, javaID) {
				want.Value = goValue
			}
			if got != want || err != nil {
				f.Errorf("Observe: got %q, %v, want %q", got, err, want)
			}
			states <- got
		}
	}()
	f.Cleanup(func() {
		cancel()
		for range states {
		}
	})
	if got := redistest.Await(f, redistest.HangTimeout, "the first state", states); got != first {
		f.Fatalf("the first state: got %q, want %q", got, first)
	}
	redistest.Eventually(f, redistest.HangTimeout, "the observer subscribes", func() bool {
		return f.deployment.subscribers(f, name, keys.ObserverChannel(name)) > 0
	})
	time.Sleep(40 * time.Millisecond) // for the read that follows the subscription
	return &observer{f, states}
}

// await skips states until the observer yields want. A poll can satisfy it.
func (o *observer) await(want holdfast.Holder) {
	o.f.Helper()
	timeout := time.After(redistest.HangTimeout)
	for {
		select {
		case got, running := <-o.states:
			if !running {
				o.f.Fatalf("Observe: got the end of the sequence, want %q", want)
			}
			if got == want {
				return
			}
		case <-timeout:
			o.f.Fatalf("timed out waiting for the observer to yield %q", want)
		}
	}
}
