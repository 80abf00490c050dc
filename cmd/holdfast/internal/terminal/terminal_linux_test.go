package terminal_test

import (
	"os"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

func TestSizeIsReportedOnlyForATerminal(t *testing.T) {
	_, slave := clitest.OpenTerminal(t, 90, 20)
	if width, height, ok := terminal.Size(slave); width != 90 || height != 20 || !ok {
		t.Errorf("got %d x %d, %v, want 90 x 20", width, height, ok)
	}
	for _, name := range []string{os.DevNull, t.TempDir()} {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, ok := terminal.Size(f); ok {
			t.Errorf("%s: got a terminal, want none", name)
		}
		_ = f.Close()
	}
}
