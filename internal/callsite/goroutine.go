package callsite

import (
	"runtime"
	"sync"

	"github.com/petermattis/goid"
)

// A Goroutine tells goroutines apart for diagnostics, or is 0 if it is unknown. About one
// pair of goroutines in 500,000 has the same value, so locks use GoroutineID instead.
type Goroutine uint32

const goroutineValues = 1<<(32-placeBits) - 1

// Goroutine returns the goroutine that made the call.
func (s Site) Goroutine() Goroutine { return Goroutine(s >> placeBits) }

// GoroutineID returns the runtime's ID of the current goroutine, which is never reused.
func GoroutineID() int64 { return idReader()() }

func currentGoroutine() Goroutine {
	id := GoroutineID()
	if id == 0 {
		return 0
	}
	return Goroutine(1 + id%goroutineValues)
}

// idReader returns the function that reads the current goroutine's ID.
//
// Package goid reads it from the runtime's memory. It assumes that an unknown Go version
// has the layout of the latest known one, so its result must be verified. On architectures
// for which it has no assembly, it parses a stack trace.
var idReader = sync.OnceValue(func() func() int64 { return verifiedOrFallback(goid.Get) })

// verifiedOrFallback returns read if it agrees with a stack trace, and otherwise
// idFromStack. It compares them on a new goroutine, because the main goroutine's ID is 1,
// which an unrelated field could equal by chance.
func verifiedOrFallback(read func() int64) func() int64 {
	agrees := make(chan bool)
	go func() { agrees <- read() == idFromStack() }()
	if <-agrees {
		return read
	}
	return idFromStack
}

const stackHeader = "goroutine "

type headerBuffer [len(stackHeader) + 20]byte

// headerBuffers avoids an allocation, because the argument of runtime.Stack escapes.
var headerBuffers = sync.Pool{New: func() any { return new(headerBuffer) }}

// idFromStack returns the ID in the first line of a stack trace, or 0 if there is none.
// That takes about a microsecond for each frame of the stack.
func idFromStack() int64 {
	buf := headerBuffers.Get().(*headerBuffer)
	defer headerBuffers.Put(buf)
	n, id := runtime.Stack(buf[:], false), int64(0)
	for i := len(stackHeader); i < n && '0' <= buf[i] && buf[i] <= '9'; i++ {
		id = 10*id + int64(buf[i]-'0')
	}
	return id
}
