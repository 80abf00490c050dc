package callsite

import (
	"runtime"
	"sync"
)

// A Goroutine tells goroutines apart for diagnostics, or is 0 if it is unknown. About one
// pair of goroutines in 500,000 has the same value, so no lock may depend on it.
type Goroutine uint32

const goroutineValues = 1<<(32-placeBits) - 1

// Goroutine returns the goroutine that made the call.
func (s Site) Goroutine() Goroutine { return Goroutine(s >> placeBits) }

const stackHeader = "goroutine "

type headerBuffer [len(stackHeader) + 20]byte

// headerBuffers avoids an allocation, because the argument of runtime.Stack escapes.
var headerBuffers = sync.Pool{New: func() any { return new(headerBuffer) }}

// currentGoroutine reads the ID from the first line of a stack trace, which is the only
// place where Go reveals it. That takes about a microsecond for each frame of the stack.
//
//go:noinline
func currentGoroutine() Goroutine {
	buf := headerBuffers.Get().(*headerBuffer)
	defer headerBuffers.Put(buf)
	n, id := runtime.Stack(buf[:], false), uint64(0)
	for i := len(stackHeader); i < n && '0' <= buf[i] && buf[i] <= '9'; i++ {
		id = 10*id + uint64(buf[i]-'0')
	}
	if id == 0 {
		return 0
	}
	return Goroutine(1 + id%goroutineValues)
}
