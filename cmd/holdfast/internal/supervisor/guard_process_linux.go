package supervisor

import (
	"bufio"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// RunAsGuard reports whether args, including the program's name, are those of a guard. If
// so, it first waits until "holdfast run" has died, and kills the job.
func RunAsGuard(args []string) bool {
	if len(args) != 3 || args[0] != guardName {
		return false
	}
	// A service manager or an enclosing run sends stop signals to every process.
	signal.Ignore()
	_ = os.WriteFile("/proc/self/comm", []byte(guardName), 0) // instead of "exe"
	job := abandonedJob{marker: args[2], known: map[processID]bool{}}
	job.session, _ = strconv.Atoi(args[1])
	for input := bufio.NewReader(os.Stdin); ; {
		var p processID
		if _, err := fmt.Fscanln(input, &p.pid, &p.started); err != nil {
			break
		}
		if job.known[p] = true; job.group == 0 {
			job.group = p.pid // the command comes first
		}
	}
	job.kill()
	return true
}

// An abandonedJob is a job whose supervisor has died. Its members are those of a
// processTree, but its orphans now have another parent. Those outside the command's group
// are recognized by their environment, so one that has replaced it is missed.
type abandonedJob struct {
	session int
	group   int    // the command's pid, which is also its group if it leads one
	marker  string // an entry of the job's environment
	known   map[processID]bool
}

// kill suspends all members before it kills any. Otherwise one could start a child after
// the scan and die, and nothing would connect that child to the job.
func (j *abandonedJob) kill() {
	stopped := map[processID]bool{}
	for count := -1; count < len(stopped); {
		count = len(stopped)
		for _, p := range withDescendants(readProcesses(), j.includes) {
			if !stopped[p.processID] && syscall.Kill(p.pid, syscall.SIGSTOP) == nil {
				stopped[p.processID], j.known[p.processID] = true, true
			}
		}
	}
	for p := range stopped {
		_ = syscall.Kill(p.pid, syscall.SIGKILL)
	}
}

// includes reports whether p belongs to the job regardless of its ancestors.
func (j *abandonedJob) includes(p processInfo) bool {
	switch {
	case j.known[p.processID]:
		return true
	case p.session != j.session:
		return false
	case j.group != 0 && p.group == j.group:
		return true
	}
	env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.pid))
	return j.marker != "" && slices.Contains(strings.Split(string(env), "\x00"), j.marker)
}
