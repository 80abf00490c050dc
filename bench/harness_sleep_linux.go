package main

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// preciseSleep sleeps for less than a millisecond. In an idle process, time.Sleep would
// round such a duration up to one.
func preciseSleep(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil)
}

// A workTimer simulates work that waits for I/O, such as a database call.
//
// time.Sleep would not last equally long for all libraries. An idle Go process rounds
// what is left of a sleep up to a millisecond after each network event, so the traffic of
// the other clients in the process would make critical sections of 1 ms up to half longer.
type workTimer struct {
	fd   int
	file *os.File
}

func newWorkTimer() (*workTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &workTimer{fd, os.NewFile(uintptr(fd), "timer")}, nil
}

func (t *workTimer) wait(d time.Duration) error {
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

func (t *workTimer) close() { _ = t.file.Close() }
