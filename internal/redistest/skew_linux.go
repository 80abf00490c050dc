package redistest

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

//go:embed skew/skew.c
var skewSource string

// skewLibrary compiles skew.c once per process.
var skewLibrary = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "redistest-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "skew.so")
	cc := exec.Command("cc", "-shared", "-fPIC", "-O1", "-Wall", "-o", path, "-x", "c", "-", "-ldl")
	cc.Stdin = strings.NewReader(skewSource)
	if output, err := cc.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("redistest: compile skew.c: %w\n%s", err, output)
	}
	return os.ReadFile(path)
})

// preloadSkew writes the clock library to dir and returns the environment variable
// that loads it.
func preloadSkew(t testing.TB, dir string) string {
	t.Helper()
	if _, err := exec.LookPath("cc"); err != nil {
		SkipMissing(t, "a C compiler (cc), to control the server's clock")
	}
	library, err := skewLibrary()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "skew.so")
	if err := os.WriteFile(path, library, 0o700); err != nil {
		t.Fatal(err)
	}
	return "LD_PRELOAD=" + path
}
