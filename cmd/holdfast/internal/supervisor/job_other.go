//go:build unix && !linux

package supervisor

import (
	"os"
	"os/exec"
	"syscall"
)

// PlatformHelp is the paragraph of the help of run that depends on the operating system.
const PlatformHelp = `On this system the job is the command's process group; in a shell's terminal it
is only the command. If "holdfast run" is killed with SIGKILL, the job keeps
running and the lock expires after --lease.`

// lastSignal is the highest signal that all of these systems have.
const lastSignal = 31

// A processTree knows only the job's process group on this system.
type processTree struct{}

func newProcessTree(*exec.Cmd) *processTree { return &processTree{} }

func (*processTree) started(*lockedJob)                 {}
func (*processTree) close()                             {}
func (*processTree) beforeSignal(*lockedJob, os.Signal) {}
func (*processTree) remember(os.Signal)                 {}
func (*processTree) outside(*lockedJob, int) []int      { return nil }

func (*processTree) running(j *lockedJob) bool {
	return j.group != 0 && syscall.Kill(-j.group, 0) != syscall.ESRCH
}
