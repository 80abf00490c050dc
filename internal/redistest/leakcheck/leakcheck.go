// Package leakcheck checks for leaked goroutines in test packages whose servers fail.
package leakcheck

import (
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

const goRedis = "github.com/redis/go-redis/v9"

// neverStop lists the goroutines that go-redis leaks if a Sentinel client is closed during
// a dial. The dial subscribes to the sentinels again, and nothing closes that subscription.
var neverStop = []string{
	".(*sentinelFailover).listen",
	".(*channel).initMsgChan.func1",
	".(*channel).initHealthCheck.func1",
}

// Main is like goleak.VerifyTestMain, but allows for what go-redis leaves running when a
// client is closed while its server is unreachable.
func Main(m *testing.M) {
	var options []goleak.Option
	for _, name := range neverStop {
		options = append(options, goleak.IgnoreAnyFunction(goRedis+name))
	}
	goleak.VerifyTestMain(dialWaiter{m}, options...)
}

// A dialWaiter runs the tests, and then waits for go-redis to finish its dials.
//
// Closing a client does not interrupt a dial or its retries, which take about 10 seconds
// if the sentinels have stopped. The command that needs the connection is blocked until
// then, and so is the holdfast goroutine that sent it.
type dialWaiter struct{ m *testing.M }

func (w dialWaiter) Run() int {
	code := w.m.Run()
	// After the deadline, goleak reports the dial.
	for deadline := time.Now().Add(2 * time.Minute); isDialing() && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
	}
	return code
}

// isDialing reports whether a connection pool of go-redis is dialing, or is pausing
// before its next attempt.
func isDialing() bool {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // a Builder never fails
	const pool = goRedis + "/internal/pool.(*ConnPool)."
	return strings.Contains(stacks.String(), pool+"dialConn") || strings.Contains(stacks.String(), pool+"tryDial")
}
