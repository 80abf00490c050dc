//go:build !linux

package main

import "time"

func preciseSleep(d time.Duration) { time.Sleep(d) }

type workTimer struct{}

func newWorkTimer() (*workTimer, error) { return &workTimer{}, nil }

func (*workTimer) wait(d time.Duration) error {
	time.Sleep(d)
	return nil
}

func (*workTimer) close() {}
