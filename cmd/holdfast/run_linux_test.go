package main

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The command dies when "holdfast run" is killed with SIGKILL.
func TestTheJobDiesWithItsRunner(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	p := runScript(t, s, fmt.Sprintf(`echo $$ >%s; while :; do sleep 0.1; done`, file))
	pid := waitForPID(t, file)
	p.Signal(syscall.SIGKILL)
	redistest.Eventually(t, 5*time.Second, "the job has exited", func() bool { return !isRunning(pid) })
}
