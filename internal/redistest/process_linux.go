package redistest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// DieWithParent returns attributes that make the kernel kill a child process when
// the thread that started it exits. They also give the child its own process group, so
// that it stays paused; see [Stop].
func DieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// Stopped reports whether all threads of a process are stopped.
func Stopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	return len(threads) > 0 && !slices.ContainsFunc(threads, runs)
}

// runs reports whether the thread with this stat file exists and is not stopped.
func runs(file string) bool {
	stat, err := os.ReadFile(file)
	if err != nil {
		return false
	}
	// pid (comm) state …; comm may itself contain a parenthesis.
	_, state, ok := strings.Cut(string(stat[strings.LastIndexByte(string(stat), ')'):]), " ")
	return !ok || state[0] != 'T'
}
