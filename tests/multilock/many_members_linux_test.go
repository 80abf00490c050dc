package multilock_test

import (
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// manyLocks returns n locks of a client that never dials.
func manyLocks(tb testing.TB, n int) (*holdfast.Client, []holdfast.Lock) {
	tb.Helper()
	rdb := redistest.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	tb.Cleanup(func() { _ = rdb.Close() })
	c, err := holdfast.New(rdb)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = c.Close() })
	locks := make([]holdfast.Lock, n)
	for i := range locks {
		locks[i] = c.RLock(fmt.Sprintf("order-%d", i))
	}
	return c, locks
}

// Sixteen times the members should cost about 16 times as much, not 256 times. The test
// measures the thread's CPU time, so other load on the machine does not affect it.
func TestConstructingAMultiLockIsNotQuadratic(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	work := func(n int) time.Duration {
		c, locks := manyLocks(t, n)
		least := time.Hour
		for range 3 {
			before := threadTime(t)
			c.MultiLock(locks...)
			least = min(least, threadTime(t)-before)
		}
		return least
	}
	if few, many := work(1000), work(16000); many > 64*few {
		t.Errorf("got %v for 1,000 members and %v for 16,000, want about 16 times as much", few, many)
	}
}

// threadTime returns the CPU time that the calling thread has used.
func threadTime(t *testing.T) time.Duration {
	t.Helper()
	const clock = 3 // CLOCK_THREAD_CPUTIME_ID, as Getrusage counts in steps of milliseconds
	var spent syscall.Timespec
	if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&spent)), 0); errno != 0 {
		t.Fatal(errno)
	}
	return time.Duration(spent.Nano())
}

func BenchmarkMultiLock(b *testing.B) {
	for _, n := range []int{1200, 12000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			c, locks := manyLocks(b, n)
			for b.Loop() {
				c.MultiLock(locks...)
			}
		})
	}
}
