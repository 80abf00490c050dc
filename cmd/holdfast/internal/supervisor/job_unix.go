//go:build unix

package supervisor

import (
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// forwardedSignals returns every signal that can be caught and may be meant for the job.
// Go cannot catch Linux's signals 32 to 34, so 34, glibc's SIGRTMIN, kills us as SIGKILL
// does. Nothing is forwarded while we wait for the lock: stop signals then end the wait,
// and signals such as SIGUSR1 are ignored.
func forwardedSignals() (signals []os.Signal) {
	own := []syscall.Signal{
		syscall.SIGKILL, syscall.SIGSTOP,
		syscall.SIGCHLD, syscall.SIGPIPE, // about our own children and sockets
		syscall.SIGURG, syscall.SIGPROF, // reserved by the Go runtime
	}
	if sharesTerminal() { // the shell must see us stop together with the job
		own = append(own, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	}
	for s := syscall.Signal(1); s <= lastSignal; s++ {
		if !slices.Contains(own, s) {
			signals = append(signals, s)
		}
	}
	return signals
}

// A lockedJob is a command that runs under a lock, and the processes that it starts.
//
// The command leads a process group of its own, unless we share a terminal with a shell.
// See job_terminal_unix.go.
type lockedJob struct {
	changed     chan os.Signal // receives when update should be called
	exited      bool           // the command has exited; other processes may remain
	status      int            // of the command, as a shell reports it
	fatal       os.Signal      // the signal that killed the command, if any
	interrupted bool           // that signal came from the keyboard, and bypassed us

	pid        int
	group      int  // the job's own process group; 0 in a shared terminal
	foreground bool // that group was made the foreground of the terminal
	tree       *processTree
}

// startJob starts the command. The job reaps all children of this process, so the caller
// must not call command.Wait, and the command's standard streams must be files.
func startJob(command *exec.Cmd) (*lockedJob, error) {
	attr := &syscall.SysProcAttr{Setpgid: !sharesTerminal()}
	if terminal, err := openTerminal(); err == nil {
		defer terminal.Close()
		attr.Foreground, attr.Ctty = attr.Setpgid, int(terminal.Fd())
	}
	command.SysProcAttr = attr
	j := &lockedJob{changed: make(chan os.Signal, 1), foreground: attr.Foreground, tree: newProcessTree(command)}
	signal.Notify(j.changed, syscall.SIGCHLD)
	// A message to a closed stderr must not kill us and leave the job unsupervised.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if err := command.Start(); err != nil {
		j.close()
		return nil, err
	}
	j.pid = command.Process.Pid
	if attr.Setpgid {
		j.group = j.pid
	}
	j.tree.started(j)
	return j, nil
}

// close must be called when the job has ended.
func (j *lockedJob) close() { j.tree.close() }

// update reaps the children that have exited, and records the status of the command.
func (j *lockedJob) update() {
	status, ok := reapChildren()[j.pid]
	if !ok || j.exited {
		return
	}
	if !status.Exited() && !status.Signaled() {
		// There is no shell to continue the job. The kernel discards Ctrl-Z for a session
		// leader, which the command would be without us.
		if j.foreground && status.StopSignal() == syscall.SIGTSTP {
			_ = syscall.Kill(-j.group, syscall.SIGCONT)
		}
		return
	}
	j.exited, j.status = true, status.ExitStatus()
	if status.Signaled() {
		j.fatal, j.status = status.Signal(), 128+int(status.Signal())
		j.tree.remember(j.fatal)
	}
	if j.foreground {
		j.interrupted = isKeyboardSignal(j.fatal)
		reclaimTerminal()
	}
}

// forward passes a signal that we received to the command alone, which is where it would
// have arrived without us.
func (j *lockedJob) forward(s os.Signal) {
	j.tree.beforeSignal(j, s)
	if !j.fromKeyboard(s) {
		_ = syscall.Kill(j.pid, s.(syscall.Signal)) // it has not been reaped
	}
}

// signalAll sends a signal to every process of the job that has not received it from the
// keyboard.
func (j *lockedJob) signalAll(s os.Signal) {
	if isStopSignal(s) {
		j.tree.beforeSignal(j, s)
	}
	reached := j.group
	switch {
	case j.group != 0:
		_ = syscall.Kill(-j.group, s.(syscall.Signal)) // it may have ended
	case j.fromKeyboard(s):
		reached, _ = syscall.Getpgid(0)
	}
	pids := j.tree.outside(j, reached)
	if reached == 0 && !j.exited && !slices.Contains(pids, j.pid) {
		pids = append(pids, j.pid) // the tree is empty without /proc
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, s.(syscall.Signal))
	}
}

// fromKeyboard reports whether the terminal may have sent s to the job as well as to us.
func (j *lockedJob) fromKeyboard(s os.Signal) bool {
	return j.group == 0 && isKeyboardSignal(s) && inForeground()
}

// running reports whether any process of the job remains. Call update first.
func (j *lockedJob) running() bool { return !j.exited || j.tree.running(j) }

// FindProcess reports whether a process exists, and whether it is in our session.
func FindProcess(pid int) (exists, sameSession bool) {
	session, err := unix.Getsid(pid)
	ours, _ := unix.Getsid(0)
	return err == nil, err == nil && session == ours
}

// reapChildren collects the children that have exited or stopped, by process ID, without
// blocking.
func reapChildren() map[int]syscall.WaitStatus {
	reaped := map[int]syscall.WaitStatus{}
	for {
		var status syscall.WaitStatus
		pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		if pid <= 0 {
			return reaped
		}
		reaped[pid] = status
	}
}

// ReapOrphans reaps children until stop is called. Process 1 of a container inherits
// orphans, of health checks for example, even while it is waiting for the lock.
func ReapOrphans() (stop func()) {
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
