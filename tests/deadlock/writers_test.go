package deadlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// afterSecondPause is a wait after which a writer's reservation, which blocks new
// readers, has paused twice and will not pause again for 19 s. Within that time, only
// detection can admit a reader.
const afterSecondPause = 19500 * time.Millisecond

func openRead(c *holdfast.Client, name string) holdfast.Lock { return c.ReadWriteLock(name).ReadLock() }

// startWriter starts a call that waits for a write lock, and releases it immediately.
func startWriter(z *fixture.Env, c *holdfast.Client, name string) *fixture.NestedCall {
	return z.HoldOuter(c.RLock("writer of "+name)).WaitFor(z.Context(), c.ReadWriteLock(name).WriteLock())
}

// wantAllAcquire fails the test unless all calls acquire their locks within
// fixture.DetectionLimit.
func wantAllAcquire(z *fixture.Env, calls ...*fixture.NestedCall) {
	z.Helper()
	start := time.Now()
	if victims := z.Victims(calls...); len(victims) > 0 {
		z.Errorf("got %v, want no victim", victims[0].Err)
	}
	z.WantWithin(fixture.DetectionLimit, "resolving the cycle", start)
}

// A reader is blocked only by a waiting writer, which indirectly waits for that reader.
// The reader is admitted and no call fails. An unrelated reader stays behind the writer.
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
				wantAllAcquire(z, reads.WaitFor(z.Context(), a.RLock("b")), holds.WaitFor(z.Context(), openRead(b, "rw")), writer, bystander)
				if bystander.At.Before(writer.At) {
					z.Error("got an unrelated reader before the writer, want it after")
				}
			})
		})
	}
}

// Two readers each request the other's lock, and each lock has a waiting writer. All four
// calls succeed.
func TestACycleThroughTwoWaitingWritersIsResolved(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		a, b, w := z.DirectClient(fixture.WithDetection), z.DirectClient(), z.DirectClient()
		first, second := z.HoldOuter(openRead(a, "x")), z.HoldOuter(openRead(b, "y"))
		writerOfX, writerOfY := startWriter(z, w, "x"), startWriter(z, w, "y")
		time.Sleep(afterSecondPause)
		wantAllAcquire(z, first.WaitFor(z.Context(), openRead(a, "y")), second.WaitFor(z.Context(), openRead(b, "x")), writerOfX, writerOfY)
	})
}

// A writer waits for a reader that is merely blocked by a slow holder. Detection neither
// admits a second reader ahead of the writer nor fails a call: all three keep waiting.
func TestAReaderWithoutACycleStaysBehindAWriter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		a, b := z.DirectClient(fixture.WithDetection), z.DirectClient(fixture.WithDetection)
		z.MustLock(z.DirectClient().RLock("slow"))
		reads, holds := z.HoldOuter(openRead(a, "rw")), z.HoldOuter(b.RLock("b"))
		writer := startWriter(z, a, "rw")
		time.Sleep(afterSecondPause)
		wantStillWaiting(z, fixture.DetectionLimit, reads.WaitFor(z.Context(), a.RLock("slow")), holds.WaitFor(z.Context(), openRead(b, "rw")), writer)
	})
}
