package inspect_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestInspectLinksNoTestCode(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, unwanted := range []string{"testing", "github.com/alicebob/miniredis/v2"} {
		if slices.Contains(strings.Fields(string(out)), unwanted) {
			t.Errorf("got a dependency on %s, want none", unwanted)
		}
	}
}
