package redistest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A Clock controls the wall clock of one server, which decides when keys expire.
// The server's monotonic clock is not affected.
type Clock struct {
	server *Server
	env    []string // makes a server use this clock
	shared *clockState
	offset atomic.Int64 // a time.Duration

	following sync.Mutex // held until the server sees a new time
}

// clockState is mapped into the server by skew/skew.c. The unit is microseconds.
type clockState struct {
	offset atomic.Int64 // added to the machine's clock
	frozen atomic.Int64 // if not zero, the Unix time that replaces it
}

// StartWithClock is like [Start] and also returns the server's clock. It needs Linux,
// a C compiler and a dynamically linked server.
func StartWithClock(t testing.TB, args ...string) (*Server, *Clock) {
	t.Helper()
	s := start(t, loopback.Hold, true, args)
	s.clock.server = s
	return s, s.clock
}

func newClock(t testing.TB) *Clock {
	t.Helper()
	const size = int(unsafe.Sizeof(clockState{}))
	dir := t.TempDir()
	preload := preloadSkew(t, dir)
	file, err := os.Create(filepath.Join(dir, "clock"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Truncate(int64(size)); err != nil {
		t.Fatal(err)
	}
	// Writing to the file instead could show the server a half-updated time.
	memory, err := syscall.Mmap(int(file.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Munmap(memory) })
	return &Clock{
		env:    []string{preload, "HOLDFAST_SKEW=" + file.Name()},
		shared: (*clockState)(unsafe.Pointer(&memory[0])),
	}
}

// Set moves the server's clock to the test's time plus offset, and returns once the
// server reports that time.
func (c *Clock) Set(ctx context.Context, offset time.Duration) error {
	c.offset.Store(int64(offset))
	if !simnet.Virtual() {
		c.shared.offset.Store(offset.Microseconds())
	}
	ctx, cancel := context.WithTimeout(ctx, HangTimeout)
	defer cancel()
	return poll(ctx, func() error {
		now, err := c.server.admin.Time(ctx).Result()
		if err != nil {
			return c.server.wrapError("read the clock of", err)
		}
		if got := time.Until(now); (got - offset).Abs() > 100*time.Millisecond {
			return fmt.Errorf("redistest: the server's clock offset is %v, want %v: is it linked statically?", got, offset)
		}
		return nil
	})
}

// Freeze stops the server's clock for the rest of a test in real time, so that no key
// expires while the machine is slow. Do not call Set or restart the server afterwards.
func (c *Clock) Freeze(at time.Time) { c.shared.frozen.Store(at.UnixMicro()) }

func (c *Clock) now() time.Time { return time.Now().Add(time.Duration(c.offset.Load())) }

// follow freezes the server's clock at the current virtual time.
func (c *Clock) follow() {
	c.following.Lock()
	defer c.following.Unlock()
	now := c.now().UnixMicro()
	if c.shared.frozen.Swap(now) != now && extrapolatesClock() {
		inRealTime(func() { time.Sleep(1100 * time.Microsecond) })
	}
}

// extrapolatesClock reports whether the server may read the wall clock only once per
// millisecond, and add the processor's counter in between. skew.c prevents that on x86-64.
func extrapolatesClock() bool { return runtime.GOARCH != "amd64" && isValkey() }

// unfreeze lets the clock run from the current virtual time, for a server that
// calibrates its timers against it at startup.
func (c *Clock) unfreeze() {
	now := c.now()
	inRealTime(func() { c.shared.offset.Store(time.Until(now).Microseconds()) })
	c.shared.frozen.Store(0)
}
