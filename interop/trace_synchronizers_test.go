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

// What each side sends for semaphores and latches, as TestTraces has it for locks.
func TestTracesOfSynchronizers(t *testing.T) {
	skipInCore(t)
	for _, s := range sites {
		for _, scene := range []struct {
			kind, java string
			play       func(tr *trace, do deeds)
		}{
			{"Semaphore", "semaphore", tracePermits},
			{"PermitSemaphore", "permits", tracePermits},
			{"CountDownLatch", "latch", traceLatch},
		} {
			for _, side := range []string{"Java", "Go"} {
				t.Run(s.name+"/"+scene.kind+"/"+side, func(t *testing.T) {
					t.Parallel()
					tr := &trace{match: newMatch(t, s, kind{}, "trace of "+scene.java+" in "+side), side: side}
					tr.other, tr.lines = tr.name, s.of(tr.name).Monitor(t)
					p := &pair{T: t, site: s, name: tr.name}
					do := p.goDeeds(scene.kind)
					if side == "Java" {
						p.java = tr.client(settings{}).(*remoteClient)
						do = p.javaDeeds(scene.java)
					}
					scene.play(tr, do)
					got := strings.Join(tr.told, "\n") + "\n"
					if s.cluster != nil {
						got = plain(t, got)
					}
					traceFile(scene.kind, side).check(t, aligned(got))
				})
			}
		}
	}
}

// deeds do one thing on one side, with so many permits or a count of so much. What was acquired is given back by the function that they
// return.
type deeds func(deed string, n int) (back func())

func tracePermits(tr *trace, do deeds) {
	tr.deed("set 3 permits", func() { do("set", 3) })
	var back func()
	tr.deed("acquire 2", func() { back = do("acquire", 2) })
	tr.deed("single try for 2, taken", func() { do("tryAcquire", 2) })
	var came <-chan func()
	tr.deed("wait for 2", func() {
		came = tr.waits(companion("redisson_sc", tr.name), func() func() { return do("acquire", 2) })
		tr.awaitEntry()
	})
	tr.deed("give 2 back, granted", func() { back(); back = <-came })
	tr.deed("give 2 back", func() { back() })
	tr.deed("add 1", func() { do("add", 1) })
}

func traceLatch(tr *trace, do deeds) {
	tr.deed("set to 2", func() { do("set", 2) })
	var came <-chan func()
	tr.deed("wait", func() {
		came = tr.waits("redisson_countdownlatch__channel__{"+tr.name+"}", func() func() { return do("await", 0) })
	})
	tr.deed("count down to 1", func() { do("countDown", 0) })
	tr.deed("count down to 0", func() { do("countDown", 0); <-came })
	tr.deed("set to 1", func() { do("set", 1) })
	tr.deed("delete", func() { do("delete", 0) })
}

// waits begins what will have to wait, and returns once somebody listens for it.
func (tr *trace) waits(channel string, begin func() func()) <-chan func() {
	tr.Helper()
	came := make(chan func(), 1)
	go func() { came <- begin() }() // ends with its scene, whose calls are limited
	redistest.Eventually(tr, 10*time.Second, "somebody waits", func() bool { return tr.site.subscribers(tr, tr.name, channel) > 0 })
	return came
}

func (p *pair) javaDeeds(kind string) deeds {
	return func(deed string, n int) (back func()) {
		with := request{Permits: n}
		if kind == "permits" {
			with.LeaseMillis = 40_000
		}
		text := p.says(p.begin(kind, deed, with))
		if deed != "acquire" {
			return nil
		}
		var ids []string
		if kind == "permits" {
			p.fine("the permits' ids", json.Unmarshal([]byte(text), &ids))
		}
		return func() { p.says(p.begin(kind, "release", request{Permits: n, IDs: ids})) }
	}
}

func (p *pair) goDeeds(kind string) deeds {
	type semaphore interface {
		Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
		TrySetPermits(ctx context.Context, n int) (bool, error)
		AddPermits(ctx context.Context, n int) error
	}
	return func(deed string, n int) (back func()) {
		ctx, c := p.Context(), p.client(settings{}) // each time a new one: within a client, permits may be handed over unseen
		var s semaphore = c.Semaphore(p.name)
		if kind == "PermitSemaphore" {
			s = c.PermitSemaphore(p.name)
		}
		latch := c.CountDownLatch(p.name)
		var err error
		switch {
		case deed == "set" && kind == "CountDownLatch":
			_, err = latch.TrySetCount(ctx, n)
		case deed == "set":
			_, err = s.TrySetPermits(ctx, n)
		case deed == "add":
			err = s.AddPermits(ctx, n)
		case deed == "await":
			err = latch.Wait(ctx)
		case deed == "countDown":
			err = latch.CountDown(ctx)
		case deed == "delete":
			_, err = latch.Delete(ctx)
		case deed == "tryAcquire":
			if _, err = s.Acquire(ctx, n, holdfast.WithWait(0)); errors.Is(err, holdfast.ErrNotAcquired) {
				err = nil
			}
		case deed == "acquire":
			var h holdfast.Hold
			if h, err = s.Acquire(ctx, n, holdfast.WithLease(40*time.Second)); err == nil {
				back = func() { p.fine("Unlock", h.Unlock(ctx)) }
			}
		}
		p.fine(deed, err)
		return back
	}
}
