package supervisor

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A guard is a second process that kills the job if this one dies, because nothing would
// renew the lock. It has its own session, so it survives a signal to our process group and
// the end of our terminal. guard_process_linux.go is its code.
//
// If the guard is killed too, the kernel kills the job's process group, or only the command
// in a shared terminal. Both processes keep both ends of a pipe open, and the last close of
// either end sends SIGKILL to the owner of the other. The parent-death signal is only a
// last resort, because it would orphan the command's children before the guard finds them.
type guard struct {
	process  *os.Process // nil if it could not be started
	members  *os.File    // its standard input, which ends when we die
	tripwire []*os.File  // the ends of the pipe that makes the kernel kill the job
}

const (
	// guardName is the guard's argv[0]. It omits "holdfast", so that "pkill -f holdfast"
	// leaves the guard to end the job.
	guardName = "job-guard"

	// markerPrefix starts the entry of the job's environment that is unique to its hold.
	markerPrefix = "HOLDFAST_OWNER="
)

// startGuard starts the guard for a command that is about to start.
func startGuard(command *exec.Cmd) *guard {
	g := &guard{}
	if r, w, err := os.Pipe(); err == nil {
		g.tripwire = []*os.File{r, w}
	}
	if !hasOwnProc() || g.start(command.Env) != nil {
		command.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	return g
}

func (g *guard) start(jobEnv []string) error {
	var marker string
	for _, entry := range jobEnv {
		if strings.HasPrefix(entry, markerPrefix) {
			marker = entry // the last value of a variable wins
		}
	}
	input, members, err := os.Pipe()
	if err != nil {
		return err
	}
	defer input.Close()
	session, _ := unix.Getsid(0)
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{guardName, strconv.Itoa(session), marker},
		Stdin: input, ExtraFiles: slices.Clone(g.tripwire), SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	err = cmd.Start()
	g.process, g.members = cmd.Process, members
	return err
}

// watch reports the command to the guard and to the kernel. group is 0 if it has none.
func (g *guard) watch(pid, group int) {
	if p, ok := readProcess(pid); ok {
		g.add(p.processID)
	}
	owner := pid
	if group != 0 {
		owner = -group
	}
	for _, end := range g.tripwire {
		_, _ = unix.FcntlInt(end.Fd(), unix.F_SETOWN, owner)
		if _, err := unix.FcntlInt(end.Fd(), unix.F_SETSIG, int(unix.SIGKILL)); err == nil {
			_, _ = unix.FcntlInt(end.Fd(), unix.F_SETFL, unix.O_ASYNC)
		}
	}
}

// add reports a member of the job to the guard.
func (g *guard) add(p processID) {
	// A suspended guard must not block the supervisor once the pipe is full.
	if g.process != nil && g.members.SetWriteDeadline(time.Now().Add(time.Second)) == nil {
		if _, err := fmt.Fprintln(g.members, p.pid, p.started); os.IsTimeout(err) {
			_ = g.process.Kill()
		}
	}
}

// dismiss ends the guard without killing anything else.
func (g *guard) dismiss() {
	for _, end := range g.tripwire {
		_, _ = unix.FcntlInt(end.Fd(), unix.F_SETFL, 0)
	}
	if g.process != nil {
		_ = g.process.Kill()
		_, _ = g.process.Wait() // fails if the job has reaped it
	}
	for _, f := range append(g.tripwire, g.members) {
		_ = f.Close()
	}
}
