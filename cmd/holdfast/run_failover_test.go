//go:build unix

package main

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The job ignores SIGTERM, and both --grace and the lease outlast the test. So only the limit
// for a missing lock can kill it.
func TestRunKillsTheJobWithinTheFailoverGracePeriod(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	p := runScript(t, s, fmt.Sprintf(`trap 'echo signaled' TERM; echo $$ >%s; while :; do sleep 0.05; done`, file),
		"--lease", "1h", "--grace", "10m", "--failover-grace", "1h")
	waitForPID(t, file)
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(time.Minute); got != cli.ExitLost {
		t.Errorf("got %d, want %d; %s", got, cli.ExitLost, &p.Stderr)
	}
	p.WantIn("stdout", p.Output(), "signaled")
	p.WantIn("stderr", p.Stderr.String(), `lost the lock "orders" (its key is gone); stopping the command`)
}
