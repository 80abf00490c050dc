package deadlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// afterSecondPause is a wait after which a writer's reservation next pauses in 19 s.
const afterSecondPause = 19500 * time.Millisecond

func openRead(c *holdfast.Client, name string) holdfast.Lock { return c.ReadWriteLock(name).ReadLock() }

// startWriter starts a call that waits for a write lock, and releases it immediately.
func startWriter(z *fixture.Env, c *holdfast.Client, name string) *fixture.NestedCall {
	return z.HoldOuter(c.RLock("writer of "+name)).WaitFor(z.Context(), c.ReadWriteLock(name).WriteLock())
}

// allProceed fails the test unless all calls acquire their locks within detectionLimit.
func allProceed(z *fixture.Env, calls ...*fixture.NestedCall) {
	z.Helper()
	start := time.Now()
	if victims := z.Victims(calls...); len(victims) > 0 {
		z.Errorf("got %v, want no victim", victims[0].Err)
	}
	z.WantWithin(fixture.DetectionLimit, "resolving the cycle", start)
}

func TestAReaderOvertakesAWriterThatWaitsForIt(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(z *fixture.Env) (a, b, writer *holdfast.Client){
		"only its client detects": func(z *fixture.Env) (a, b, writer *holdfast.Client) {
			return z.DirectClient(), z.DirectClient(fixture.WithDetection), z.DirectClient()
		},
		"in one client": func(z *fixture.Env) (a, b, writer *holdfast.Client) {
			c := z.DirectClient(fixture.WithDetection)
			return c, c, c
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				a, b, w := connect(z)
				reads, holds := z.HoldOuter(openRead(a, "rw")), z.HoldOuter(b.RLock("b"))
				writer := startWriter(z, w, "rw")
				time.Sleep(afterSecondPause)
				bystander := z.HoldOuter(b.RLock("other")).WaitFor(z.Context(), openRead(b, "rw"))
				time.Sleep(100 * time.Millisecond) // it is ahead in the local wait queue
				allProceed(z, reads.WaitFor(z.Context(), a.RLock("b")), holds.WaitFor(z.Context(), openRead(b, "rw")), writer, bystander)
				if bystander.At.Before(writer.At) {
					z.Error("got an unrelated reader before the writer, want it after")
				}
			})
		})
	}
}

func TestACycleThroughTwoWaitingWritersIsResolved(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		a, b, w := z.DirectClient(fixture.WithDetection), z.DirectClient(), z.DirectClient()
		first, second := z.HoldOuter(openRead(a, "x")), z.HoldOuter(openRead(b, "y"))
		writerOfX, writerOfY := startWriter(z, w, "x"), startWriter(z, w, "y")
		time.Sleep(afterSecondPause)
		allProceed(z, first.WaitFor(z.Context(), openRead(a, "y")), second.WaitFor(z.Context(), openRead(b, "x")), writerOfX, writerOfY)
	})
}

func TestAReaderWithoutACycleStaysBehindAWriter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		a, b := z.DirectClient(fixture.WithDetection), z.DirectClient(fixture.WithDetection)
		z.MustLock(z.DirectClient().RLock("slow"))
		reads, holds := z.HoldOuter(openRead(a, "rw")), z.HoldOuter(b.RLock("b"))
		writer := startWriter(z, a, "rw")
		time.Sleep(afterSecondPause)
		stillWaiting(z, fixture.DetectionLimit, reads.WaitFor(z.Context(), a.RLock("slow")), holds.WaitFor(z.Context(), openRead(b, "rw")), writer)
	})
}
