package main

import (
	"time"

	"golang.org/x/sys/unix"
)

// now returns the machine's monotonic clock in nanoseconds. All processes share it.
func now() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err) // Linux always has this clock
	}
	return ts.Nano()
}

// monotonic converts a time of this process to the clock of now.
func monotonic(t time.Time) int64 { return now() - int64(time.Since(t)) }

const (
	ms     = int64(time.Millisecond)
	second = int64(time.Second)
)
