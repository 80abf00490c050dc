package interop

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The commands that each side sends for semaphores and latches match testdata/traces.
// TestLockCommandsMatchTheGoldenTraces describes the format.
func TestSynchronizerCommandsMatchTheGoldenTraces(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		for _, scenario := range []struct {
			kind, id string
			run      func(tr *trace, do opFunc)
		}{
			{"Semaphore", "semaphore", tracePermits},
			{"PermitSemaphore", "permits", tracePermits},
			{"CountDownLatch", "latch", traceLatch},
		} {
			for _, side := range []string{"Java", "Go"} {
				t.Run(d.name+"/"+scenario.kind+"/"+side, func(t *testing.T) {
					t.Parallel()
					tr := &trace{fixture: newFixture(t, d, kind{}, "trace of "+scenario.id+" in "+side), side: side}
					tr.other, tr.lines = tr.name, d.serverOf(tr.name).Monitor(t)
					f := &syncFixture{T: t, deployment: d, name: tr.name}
					do := f.goOps(scenario.kind)
					if side == "Java" {
						f.java = tr.client(settings{}).(*remoteClient)
						do = f.javaOps(scenario.id)
					}
					scenario.run(tr, do)
					got := strings.Join(tr.output, "\n") + "\n"
					if d.cluster != nil {
						got = unsharded(t, got)
					}
					traceFile(scenario.kind, side).check(t, aligned(got))
				})
			}
		}
	}
}

// An opFunc runs an operation on one side, with n permits or a count of n. After an
// acquisition it returns the function that releases the permits.
type opFunc func(op string, n int) (release func())

func tracePermits(tr *trace, do opFunc) {
	tr.step("set 3 permits", func() { do("set", 3) })
	var release func()
	tr.step("acquire 2", func() { release = do("acquire", 2) })
	tr.step("single attempt for 2, refused", func() { do("tryAcquire", 2) })
	var pending <-chan func()
	tr.step("wait for 2", func() {
		pending = tr.startWaiter(prefixedName("redisson_sc", tr.name), func() func() { return do("acquire", 2) })
		tr.awaitEntry()
	})
	tr.step("release 2, granted", func() { release(); release = <-pending })
	tr.step("release 2", func() { release() })
	tr.step("add 1", func() { do("add", 1) })
}

func traceLatch(tr *trace, do opFunc) {
	tr.step("set to 2", func() { do("set", 2) })
	var pending <-chan func()
	tr.step("wait", func() {
		pending = tr.startWaiter("redisson_countdownlatch__channel__{"+tr.name+"}", func() func() { return do("await", 0) })
	})
	tr.step("count down to 1", func() { do("countDown", 0) })
	tr.step("count down to 0", func() { do("countDown", 0); <-pending })
	tr.step("set to 1", func() { do("set", 1) })
	tr.step("delete", func() { do("delete", 0) })
}

// startWaiter starts a blocking operation, and returns once the channel has a subscriber.
func (tr *trace) startWaiter(channel string, begin func() func()) <-chan func() {
	tr.Helper()
	pending := make(chan func(), 1)
	go func() { pending <- begin() }()
	redistest.Eventually(tr, 10*time.Second, "the waiter has subscribed", func() bool { return tr.deployment.subscribers(tr, tr.name, channel) > 0 })
	return pending
}

func (f *syncFixture) javaOps(kind string) opFunc {
	return func(op string, n int) (release func()) {
		with := request{Permits: n}
		if kind == "permits" {
			with.LeaseMillis = 40_000
		}
		text := f.await(f.begin(kind, op, with))
		if op != "acquire" {
			return nil
		}
		var ids []string
		if kind == "permits" {
			f.must("decode the permit IDs", json.Unmarshal([]byte(text), &ids))
		}
		return func() { f.await(f.begin(kind, "release", request{Permits: n, IDs: ids})) }
	}
}

func (f *syncFixture) goOps(kind string) opFunc {
	type semaphore interface {
		Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
		TrySetPermits(ctx context.Context, n int) (bool, error)
		AddPermits(ctx context.Context, n int) error
	}
	return func(op string, n int) (release func()) {
		ctx, c := f.Context(), f.client(settings{}) // a new client, because a local handoff may bypass Redis
		var s semaphore = c.Semaphore(f.name)
		if kind == "PermitSemaphore" {
			s = c.PermitSemaphore(f.name)
		}
		latch := c.CountDownLatch(f.name)
		var err error
		switch {
		case op == "set" && kind == "CountDownLatch":
			_, err = latch.TrySetCount(ctx, n)
		case op == "set":
			_, err = s.TrySetPermits(ctx, n)
		case op == "add":
			err = s.AddPermits(ctx, n)
		case op == "await":
			err = latch.Wait(ctx)
		case op == "countDown":
			err = latch.CountDown(ctx)
		case op == "delete":
			_, err = latch.Delete(ctx)
		case op == "tryAcquire":
			if _, err = s.Acquire(ctx, n, holdfast.WithWait(0)); errors.Is(err, holdfast.ErrNotAcquired) {
				err = nil
			}
		case op == "acquire":
			var h holdfast.Hold
			if h, err = s.Acquire(ctx, n, holdfast.WithLease(40*time.Second)); err == nil {
				release = func() { f.must("Unlock", h.Unlock(ctx)) }
			}
		}
		f.must(op, err)
		return release
	}
}
