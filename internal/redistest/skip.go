package redistest

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"
)

// Long skips a slow test under -short, so that it runs nightly in "make test-full" instead
// of on every change. [QuickRows] does that for the rows of a table.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: runs in make test-full")
	}
}

// NeedServer calls [SkipMissing] if redis-server is not installed. The Start
// functions call it themselves.
func NeedServer(t testing.TB) {
	t.Helper()
	if _, err := binary(); err != nil {
		if os.Getenv("HOLDFAST_REDIS_SERVER") != "" {
			t.Fatal(err)
		}
		SkipMissing(t, "redis-server")
	}
}

// CanStartVirtual reports whether this machine can run a real server in virtual time.
func CanStartVirtual() bool {
	_, noServer := binary()
	_, noCompiler := exec.LookPath("cc")
	return runtime.GOOS == "linux" && noServer == nil && noCompiler == nil
}

// SkipMissing skips a test because the machine lacks a prerequisite, and records the
// skip in the file $HOLDFAST_SKIP_LOG for scripts/test.sh to report. In CI it fails
// the test instead.
func SkipMissing(t testing.TB, prerequisite string) {
	t.Helper()
	if ci := os.Getenv("CI"); ci != "" && ci != "false" && ci != "0" {
		t.Fatalf("this test needs %s, and may not be skipped in CI", prerequisite)
	}
	if path := os.Getenv("HOLDFAST_SKIP_LOG"); path != "" {
		log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		fmt.Fprintf(log, "%s\t%s\n", prerequisite, t.Name())
	}
	t.Skipf("this test needs %s", prerequisite)
}
