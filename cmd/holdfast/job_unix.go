//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// forwardedSignals are the signals that are forwarded to the job.
var forwardedSignals = []os.Signal{
	syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2,
}

// A lockedJob is a command that runs under a lock, and the processes that it starts.
//
// With a controlling terminal the command stays in our process group, so that Ctrl-C and
// Ctrl-Z reach it. Otherwise it leads a group of its own.
type lockedJob struct {
	changed chan os.Signal // receives when update should be called
	exited  bool           // the command has exited; other processes may remain
	status  int            // of the command, as a shell reports it
	fatal   os.Signal      // the signal that killed the command, if any

	pid   int
	group int // the job's own process group; 0 in a terminal
	tree  *processTree
}

// startJob starts the command. The job reaps all children of this process, so the caller
// must not call command.Wait, and the command's standard streams must be files.
func startJob(command *exec.Cmd) (*lockedJob, error) {
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: !hasTerminal()}
	j := &lockedJob{changed: make(chan os.Signal, 1), tree: newProcessTree(command.SysProcAttr)}
	signal.Notify(j.changed, syscall.SIGCHLD)
	// A message to a closed stderr must not kill us and leave the job unsupervised.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if err := command.Start(); err != nil {
		return nil, err
	}
	j.pid = command.Process.Pid
	if command.SysProcAttr.Setpgid {
		j.group = j.pid
	}
	return j, nil
}

func hasTerminal() bool {
	terminal, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NOCTTY, 0)
	if err == nil {
		_ = terminal.Close()
	}
	return err == nil
}

// update reaps the children that have exited, and records the status of the command.
func (j *lockedJob) update() {
	status, ok := reapChildren()[j.pid]
	if !ok || j.exited {
		return
	}
	j.exited, j.status = true, status.ExitStatus()
	if status.Signaled() {
		j.fatal, j.status = status.Signal(), 128+int(status.Signal())
	}
}

// forward sends a signal that we received to the command, and to its group if it has
// one. SIGINT and SIGQUIT in a terminal have already reached it.
func (j *lockedJob) forward(s os.Signal) {
	if isStopSignal(s) {
		j.tree.remember(j)
	}
	switch {
	case j.group != 0:
		_ = syscall.Kill(-j.group, s.(syscall.Signal)) // it may have ended
	case !j.exited && !j.fromKeyboard(s):
		_ = syscall.Kill(j.pid, s.(syscall.Signal))
	}
}

// signalRest sends a signal to the processes of the job that forward does not reach.
func (j *lockedJob) signalRest(s os.Signal) {
	reached := j.group
	if j.fromKeyboard(s) {
		reached, _ = syscall.Getpgid(0)
	}
	for _, pid := range j.tree.outside(j, reached) {
		if j.exited || pid != j.pid {
			_ = syscall.Kill(pid, s.(syscall.Signal))
		}
	}
}

func (j *lockedJob) fromKeyboard(s os.Signal) bool {
	return j.group == 0 && (s == syscall.SIGINT || s == syscall.SIGQUIT)
}

// running reports whether any process of the job remains. Call update first.
func (j *lockedJob) running() bool { return !j.exited || j.tree.running(j) }

// reapChildren collects the children that have exited, by process ID, without blocking.
func reapChildren() map[int]syscall.WaitStatus {
	reaped := map[int]syscall.WaitStatus{}
	for {
		var status syscall.WaitStatus
		pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			return reaped
		}
		reaped[pid] = status
	}
}

// reapOrphans reaps children until stop is called. Process 1 of a container inherits
// orphans, of health checks for example, even while it is waiting for the lock.
func reapOrphans() (stop func()) {
	exits, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(exits, syscall.SIGCHLD)
	go func() {
		defer close(done)
		for open := true; open; _, open = <-exits {
			reapChildren()
		}
	}()
	return func() {
		signal.Stop(exits)
		close(exits)
		<-done
	}
}
