// Package supervisor runs the command of "holdfast run" and keeps it within its hold. It
// forwards signals, waits for the processes that the command starts, and stops them
// before another owner can acquire the lock.
//
// supervisor.go decides when to send which signal. The job_*.go files find and signal the
// processes on each operating system. guard_linux.go ends the job if this process is killed.
package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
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

// Config describes the hold that a command runs under.
type Config struct {
	Name  string // of the lock, quoted for messages
	Hold  holdfast.Hold
	Lease time.Duration // --lease
	Grace time.Duration // --grace

	Stderr   io.Writer
	Progress func(message string) // explains a wait to the user
}

// Run runs the command until the whole job has ended, and returns an error that carries
// the exit status. aborted means that it stopped the job because the hold could not be
// relied on, and has reported that. Run does not release the hold.
//
// Run reaps all children of this process, and the command's standard streams must be files.
func Run(ctx context.Context, command *exec.Cmd, config Config) (aborted bool, err error) {
	s := &supervisor{Config: config}
	err = s.supervise(ctx, command)
	return s.aborted, err
}

// A supervisor is the state of one call to Run. It runs on one goroutine.
type supervisor struct {
	Config
	job *lockedJob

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
		return CannotStart(err)
	}
	s.forwarded = map[os.Signal]bool{}
	defer s.printing.Wait()

	tick := time.NewTicker(min(100*time.Millisecond, s.Lease/20))
	defer tick.Stop()
	for lost := s.Hold.Done(); ; {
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
	s.job.close() // not deferred, so that a panic kills the job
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
	if time.Until(trustedUntil(s.Hold)) <= min(s.Grace, s.Lease/2) {
		reason := "Redis has not confirmed the renewal of " + s.Name
		if holding.IsMissing(s.Hold.(holding.MemberHold)) { // the failover grace period limits the window
			reason = "lost the lock " + s.Name + " (its key is gone)"
		}
		s.abort(reason)
	}
	if s.job.exited {
		s.watchRemaining()
	}
	if s.killAt.IsZero() || time.Now().Before(s.killAt) {
		return
	}
	s.job.signalAll(syscall.SIGKILL) // repeated, because a process may have just forked
	if !s.killed && !s.aborted {
		s.report("killing the processes that remain after --grace " + s.Grace.String())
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
		s.killWithin(s.Grace)
	} else if !s.explained && time.Since(s.exitedAt) > time.Second {
		s.explained = true
		s.printing.Go(func() {
			s.Progress("the command has exited; holding " + s.Name + " until its background processes end")
		})
	}
}

// holdLost stops the job. There is no grace period if the lease is about to expire.
func (s *supervisor) holdLost() {
	if time.Until(trustedUntil(s.Hold)) <= 0 {
		s.job.signalAll(syscall.SIGKILL)
		s.killWithin(0)
	}
	s.killWithin(s.Grace)
	reason := "lost the lock " + s.Name
	if loss := holding.LossOf(holding.ErrWithLoss(s.Hold)); loss != nil {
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
	s.printing.Go(func() { fmt.Fprintln(s.Stderr, "holdfast:", message) })
}

// killWithin schedules SIGKILL, unless it is already scheduled for an earlier time.
func (s *supervisor) killWithin(d time.Duration) {
	if at := time.Now().Add(d); s.killAt.IsZero() || at.Before(s.killAt) {
		s.killAt = at
	}
}

// trustedUntil returns the end of the hold's trust window, which each renewal extends.
func trustedUntil(hold holdfast.Hold) time.Time {
	return hold.(interface{ TrustedUntil() time.Time }).TrustedUntil() // every library hold implements it
}

// CannotStart gives err the exit status that a shell would use.
func CannotStart(err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		return cli.Exit(127, err)
	}
	return cli.Exit(126, err)
}
