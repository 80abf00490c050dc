package main

import (
	"errors"
	"syscall"
	"time"
)

// throttlePeriod is how often a throttled server is stopped and continued.
const throttlePeriod = 20 * time.Millisecond

// ThrottleArgs describe a CPU limit with one stall.
type ThrottleArgs struct {
	PIDs                      []int
	Percent                   int // of the time, for which each process may run
	StallStart, StallEnd, End time.Time
}

// Throttle limits the processes until args.End, and leaves them running. It runs in a
// child, because a backlog of goroutines in the callers' process would delay its signals.
func (*Child) Throttle(args ThrottleArgs, _ *struct{}) error {
	err := errors.Join(args.limitUntil(args.StallStart), args.signal(syscall.SIGSTOP))
	time.Sleep(time.Until(args.StallEnd))
	return errors.Join(err, args.limitUntil(args.End), args.signal(syscall.SIGCONT))
}

func (a ThrottleArgs) limitUntil(end time.Time) error {
	percent := time.Duration(a.Percent)
	// Sleeps overshoot, so each pause follows from the total time that the processes ran.
	for next := time.Now(); time.Now().Before(end); {
		continued := time.Now()
		if err := a.signal(syscall.SIGCONT); err != nil {
			return err
		}
		time.Sleep(throttlePeriod * percent / 100)
		if err := a.signal(syscall.SIGSTOP); err != nil {
			return err
		}
		next = next.Add(time.Since(continued) * 100 / percent)
		time.Sleep(min(time.Until(next), time.Until(end)))
	}
	return nil
}

func (a ThrottleArgs) signal(sig syscall.Signal) (err error) {
	for _, pid := range a.PIDs {
		err = errors.Join(err, syscall.Kill(pid, sig))
	}
	return err
}
