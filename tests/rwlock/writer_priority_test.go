package rwlock

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Eight readers hold the lock in overlapping turns, so it would never become free by
// itself. A writer still acquires it within 3 s, five times in a row.
func TestOverlappingReadersDoNotStarveAWriter(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		ctx, cancel := context.WithCancel(z.Ctx())
		var readers sync.WaitGroup
		for i := range 8 {
			l := []holdfast.Lock{z.Read, z.OtherRead}[i%2]
			readers.Go(func() {
				for ctx.Err() == nil {
					err := l.Do(ctx, func(context.Context) error { time.Sleep(20 * time.Millisecond); return nil })
					if ctx.Err() == nil {
						z.WantError("Do", err, nil)
					}
				}
			})
		}
		for range 5 {
			start := time.Now()
			h := z.MustLock(z.OtherWrite)
			z.WantWithin(3*time.Second, "Lock", start)
			z.MustUnlock(h)
		}
		cancel()
		readers.Wait()
		awaitNoKeys(z, time.Second)
	})
}

// A waiting writer is cut off from Redis, so its mark that holds back new readers
// expires. A new reader acquires within 1.1 s. Once the writer is reconnected, it still
// gets the lock.
func TestADeadWaitingWriterDelaysReadersByAboutASecond(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		readHold := z.MustLock(z.OtherRead)
		w := z.StartSubscribedWaiter(z.Write)
		awaitWaitingWriter(z)
		z.Proxy.BlackHole(true) // the writer can neither refresh nor remove its mark
		start := time.Now()
		z.MustUnlock(z.MustLock(z.OtherRead))
		z.WantWithin(1100*time.Millisecond, "another read", start)
		z.MustUnlock(readHold)
		z.Proxy.BlackHole(false)
		z.AwaitAndUnlock(fixture.Timeout, w)
	})
}

// A waiting writer times out at a random instant. A reader that arrived after it acquires
// promptly, and the writer leaves no mark behind.
func TestAWriterThatTimesOutAdmitsTheReadersBehindIt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		readHold := z.MustLock(z.OtherRead)
		for _, instant := range fixture.RandomDelays(40, 10*time.Millisecond) {
			ctx, cancel := context.WithTimeout(z.Ctx(), instant)
			w := fixture.StartWaiter(ctx, z.Write)
			start := time.Now()
			z.MustUnlock(z.MustLock(z.OtherRead))
			z.WantWithin(instant+time.Second/2, "the later read", start)
			<-w.Done
			cancel()
			if w.Err == nil {
				t.Fatal("the writer: got the lock while a reader holds it, want an error")
			}
			redistest.Eventually(z, time.Second, "the writer's mark is gone", func() bool { return !z.Exists(keys.WaitingWriters("orders")) })
		}
		z.MustUnlock(readHold)
		awaitNoKeys(z, time.Second)
	})
}

// A reader unlocks only after another client has read, and a writer waits between them.
// Strict writer priority would deadlock, so the second reader is admitted eventually. The
// writer keeps waiting, and acquires after the first reader has unlocked.
func TestAReadThatAHolderDependsOnPassesAWaitingWriter(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		readHold := z.MustLock(z.Read)
		w := z.StartSubscribedWaiter(z.OtherWrite)
		awaitWaitingWriter(z)
		z.MustUnlock(z.MustLock(z.DirectClient().ReadWriteLock("orders").ReadLock())) // takes 5 s
		select {
		case <-w.Done:
			t.Fatalf("the writer: got a return with error %v, want it to keep waiting", w.Err)
		default:
		}
		z.MustUnlock(readHold)
		z.AwaitAndUnlock(time.Second, w)
	})
}
