// Package leakcheck checks for leaked goroutines in test packages whose servers fail.
package leakcheck

import (
	"testing"

	"go.uber.org/goleak"
)

// outliveClose lists the goroutines of go-redis that can outlive their client.
var outliveClose = []string{
	// A pool finishes the retries of a dial, and after a failure tries again every second.
	"/internal/pool.(*ConnPool).dialConn",
	"/internal/pool.(*ConnPool).tryDial",
	// Under Sentinel, such a dial subscribes to the sentinels again, and never stops.
	".(*sentinelFailover).listen",
	".(*channel).initMsgChan.func1",
	".(*channel).initHealthCheck.func1",
}

// Main is like goleak.VerifyTestMain, but ignores what go-redis leaves running when a client
// is closed while its server is unreachable.
func Main(m *testing.M) {
	var options []goleak.Option
	for _, name := range outliveClose {
		options = append(options, goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9"+name))
	}
	goleak.VerifyTestMain(m, options...)
}
