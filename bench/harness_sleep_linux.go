package main

import (
	"syscall"
	"time"
)

// preciseSleep sleeps for less than a millisecond. In an idle process, time.Sleep would
// round such a duration up to one.
func preciseSleep(d time.Duration) {
	t := syscall.NsecToTimespec(int64(d))
	_ = syscall.Nanosleep(&t, nil)
}
