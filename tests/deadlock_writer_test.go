package tests

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
)

// afterSecondPause is a wait after which a writer's reservation next pauses in 19 s.
const afterSecondPause = 19500 * time.Millisecond

func openRead(c *holdfast.Client, name string) holdfast.Lock { return c.ReadWriteLock(name).ReadLock() }

// startWriter starts a call that waits for a write lock, and releases it immediately.
func (z *hazard) startWriter(c *holdfast.Client, name string) *nestedCall {
	return z.holdOuter(c.RLock("writer of "+name)).waitFor(z.Context(), c.ReadWriteLock(name).WriteLock())
}

// allProceed fails the test unless all calls acquire their locks within detectionLimit.
func (z *hazard) allProceed(calls ...*nestedCall) {
	z.Helper()
	start := time.Now()
	if victims := z.victims(calls...); len(victims) > 0 {
		z.Errorf("got %v, want no victim", victims[0].err)
	}
	z.wantWithin(detectionLimit, "resolving the cycle", start)
}

func TestAReaderOvertakesAWriterThatWaitsForIt(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(z *hazard) (a, b, writer *holdfast.Client){
		"only its client detects": func(z *hazard) (a, b, writer *holdfast.Client) {
			return z.direct(), z.direct(detects), z.direct()
		},
		"in one client": func(z *hazard) (a, b, writer *holdfast.Client) {
			c := z.direct(detects)
			return c, c, c
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(z *hazard) {
				a, b, w := connect(z)
				reads, holds := z.holdOuter(openRead(a, "rw")), z.holdOuter(b.RLock("b"))
				writer := z.startWriter(w, "rw")
				time.Sleep(afterSecondPause)
				bystander := z.holdOuter(b.RLock("other")).waitFor(z.Context(), openRead(b, "rw"))
				time.Sleep(100 * time.Millisecond) // it is ahead in the local wait queue
				z.allProceed(reads.waitFor(z.Context(), a.RLock("b")), holds.waitFor(z.Context(), openRead(b, "rw")), writer, bystander)
				if bystander.at.Before(writer.at) {
					z.Error("got an unrelated reader before the writer, want it after")
				}
			})
		})
	}
}

func TestACycleThroughTwoWaitingWritersIsResolved(t *testing.T) {
	virtually(t, func(z *hazard) {
		a, b, w := z.direct(detects), z.direct(), z.direct()
		first, second := z.holdOuter(openRead(a, "x")), z.holdOuter(openRead(b, "y"))
		writerOfX, writerOfY := z.startWriter(w, "x"), z.startWriter(w, "y")
		time.Sleep(afterSecondPause)
		z.allProceed(first.waitFor(z.Context(), openRead(a, "y")), second.waitFor(z.Context(), openRead(b, "x")), writerOfX, writerOfY)
	})
}

func TestAReaderWithoutACycleStaysBehindAWriter(t *testing.T) {
	virtually(t, func(z *hazard) {
		a, b := z.direct(detects), z.direct(detects)
		z.mustLock(z.direct().RLock("slow"))
		reads, holds := z.holdOuter(openRead(a, "rw")), z.holdOuter(b.RLock("b"))
		writer := z.startWriter(a, "rw")
		time.Sleep(afterSecondPause)
		z.stillWaiting(detectionLimit, reads.waitFor(z.Context(), a.RLock("slow")), holds.waitFor(z.Context(), openRead(b, "rw")), writer)
	})
}
