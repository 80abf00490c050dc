package supervisor

import (
	"os"
	"os/exec"
	"syscall"
)

// PlatformHelp is the paragraph of the help of run that depends on the operating system.
const PlatformHelp = `On this system the job is only the command, and it gets no SIGTERM before it is
killed. If "holdfast run" is killed, the command keeps running and the lock
expires after --lease.`

// forwardedSignals are left to the job to handle. The console sends Ctrl-C to it directly.
func forwardedSignals() []os.Signal { return []os.Signal{os.Interrupt} }

// A lockedJob is a command that runs under a lock. See job_unix.go for the contract.
type lockedJob struct {
	changed     chan struct{} // closed when the command has exited
	exited      bool
	status      int
	fatal       os.Signal // always nil
	interrupted bool      // always false

	command *exec.Cmd
}

func startJob(command *exec.Cmd) (*lockedJob, error) {
	if err := command.Start(); err != nil {
		return nil, err
	}
	j := &lockedJob{changed: make(chan struct{}), command: command}
	go func() {
		defer close(j.changed)
		_ = command.Wait() // update reads the status
	}()
	return j, nil
}

func (j *lockedJob) update() {
	select {
	case <-j.changed:
		j.exited, j.status = true, j.command.ProcessState.ExitCode()
	default:
	}
}

func (j *lockedJob) signalAll(s os.Signal) {
	if s == syscall.SIGKILL {
		_ = j.command.Process.Kill()
	}
}

func (*lockedJob) close()            {}
func (*lockedJob) forward(os.Signal) {}
func (j *lockedJob) running() bool   { return !j.exited }

// FindProcess reports whether a process exists. There are no sessions to tell apart.
func FindProcess(pid int) (exists, sameSession bool) {
	p, err := os.FindProcess(pid)
	if err == nil {
		_ = p.Release()
	}
	return err == nil, err == nil
}

// ReapOrphans does nothing, because Windows has no zombies.
func ReapOrphans() (stop func()) { return func() {} }
