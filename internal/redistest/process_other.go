//go:build !linux

package redistest

import (
	"bytes"
	"os/exec"
	"strconv"
	"syscall"
)

// DieWithParent returns nil: only Linux can kill a process when its parent dies.
func DieWithParent() *syscall.SysProcAttr { return nil }

// Stopped reports whether a process is stopped.
func Stopped(pid int) bool {
	state, _ := exec.Command("ps", "-o", "state=", "-p", strconv.Itoa(pid)).Output()
	return bytes.HasPrefix(bytes.TrimSpace(state), []byte("T"))
}
