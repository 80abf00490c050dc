package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// A supervisor keeps a job within its hold: it waits for all processes of the job, and
// stops them before another owner can acquire the lock. It runs on one goroutine.
type supervisor struct {
	*runner
	name string // of the lock, quoted for messages
	hold holdfast.Hold
	job  *lockedJob

	forwarded  map[os.Signal]bool
	stopSignal os.Signal // the last signal that asked the job to stop
	exitedAt   time.Time // of the command; zero while it runs
	killAt     time.Time // zero until a grace period begins
	killed     bool
	aborted    bool // the job was stopped because of the lock, and that was reported
	explained  bool // the wait for remaining processes was reported
	printing   sync.WaitGroup
}

// supervise runs the command and returns its exit status once the whole job has ended.
func (s *supervisor) supervise(ctx context.Context, command *exec.Cmd) (err error) {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, cli.WithoutIgnored(forwardedSignals())...)
	defer signal.Stop(signals)
	if ctx.Err() != nil { // a signal that arrived earlier was meant for us
		return ctx.Err()
	}
	// Linux sends the parent-death signal when the thread that started the job exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if s.job, err = startJob(command); err != nil {
		return cannotStart(err)
	}
	s.forwarded = map[os.Signal]bool{}
	defer s.printing.Wait()

	tick := time.NewTicker(min(100*time.Millisecond, s.lease/20))
	defer tick.Stop()
	for lost := s.hold.Done(); ; {
		select {
		case <-s.job.changed:
		case <-tick.C:
		case sig := <-signals:
			s.forward(sig)
		case <-lost:
			lost = nil
			s.holdLost()
		}
		s.job.update()
		if !s.job.running() {
			break
		}
		s.watch()
		if lost == nil && s.job.exited && time.Since(s.killAt) > time.Second {
			break // what remains cannot be killed, and there is no lock left to keep
		}
	}
	if s.aborted {
		return cli.Exit(cli.ExitLost, nil)
	}
	return cli.Exit(s.job.status, nil)
}

// isStopSignal distinguishes stop requests from signals that programs use for reloading.
func isStopSignal(s os.Signal) bool {
	return s == syscall.SIGTERM || s == syscall.SIGINT || s == syscall.SIGQUIT
}

// forward passes a signal on. While the command runs, it decides how to react, what its
// children get, and how long that takes.
func (s *supervisor) forward(sig os.Signal) {
	s.forwarded[sig] = true
	if isStopSignal(sig) {
		s.stopSignal = sig
	}
	if s.job.exited {
		s.job.signalAll(sig)
	} else {
		s.job.forward(sig)
	}
}

// watch acts on the state of a job that is still running.
func (s *supervisor) watch() {
	if time.Until(trustedUntil(s.hold)) <= min(s.grace, s.lease/2) {
		s.abort("Redis has not confirmed the renewal of " + s.name)
	}
	if s.job.exited {
		s.watchRemaining()
	}
	if s.killAt.IsZero() || time.Now().Before(s.killAt) {
		return
	}
	s.job.signalAll(syscall.SIGKILL) // repeated, because a process may have just forked
	if !s.killed && !s.aborted {
		s.report("killing the processes that remain after --grace " + s.grace.String())
	}
	s.killed = true
}

// watchRemaining handles processes that outlive the command. They may work for as long
// as they need, unless the job was asked to stop.
func (s *supervisor) watchRemaining() {
	if s.exitedAt.IsZero() {
		s.exitedAt = time.Now()
		if s.forwarded[s.job.fatal] || s.job.interrupted {
			s.stopSignal = s.job.fatal
		}
		if s.stopSignal != nil && !s.aborted {
			s.job.signalAll(s.stopSignal)
		}
	}
	if s.stopSignal != nil || s.aborted {
		s.killWithin(s.grace)
	} else if !s.explained && time.Since(s.exitedAt) > time.Second {
		s.explained = true
		s.printing.Go(func() {
			s.progress("the command has exited; holding " + s.name + " until its background processes end")
		})
	}
}

// holdLost stops the job. There is no grace period if the lease is about to expire.
func (s *supervisor) holdLost() {
	if time.Until(trustedUntil(s.hold)) <= 0 {
		s.job.signalAll(syscall.SIGKILL)
		s.killWithin(0)
	}
	s.killWithin(s.grace)
	reason := "lost the lock " + s.name
	if loss := holding.LossOf(holding.ErrWithLoss(s.hold)); loss != nil {
		reason += " (" + inspect.Text(loss.Detail) + ")"
	}
	s.abort(reason)
}

// abort asks the job to stop because the hold cannot be relied on.
func (s *supervisor) abort(reason string) {
	if !s.aborted {
		s.aborted = true
		s.job.signalAll(syscall.SIGTERM)
		s.report(reason + "; stopping the command")
	}
}

// report prints in the background, so that a full stderr pipe cannot delay SIGKILL.
func (s *supervisor) report(message string) {
	s.printing.Go(func() { fmt.Fprintln(s.stderr, "holdfast:", message) })
}

// killWithin schedules SIGKILL, unless it is already scheduled for an earlier time.
func (s *supervisor) killWithin(d time.Duration) {
	if at := time.Now().Add(d); s.killAt.IsZero() || at.Before(s.killAt) {
		s.killAt = at
	}
}
