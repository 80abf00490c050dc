package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The README's first code block runs with only its Redis address replaced. It prints the
// expected line and leaves no keys behind.
func TestTheReadmeProgramRuns(t *testing.T) {
	t.Parallel()
	program := goBlocks(t, "README.md")[0]
	const address = "localhost:6379"
	if !strings.Contains(program, address) {
		t.Fatalf("the README's first block does not dial %s:\n%s", address, program)
	}
	server := redistest.Start(t)
	out, err := goTool(t, strings.Replace(program, address, server.Addr(), 1), "run")
	// On a slow machine, a duplicate of a command may outlast the program, and go-redis logs that.
	out = regexp.MustCompile(`(?m)^redis: .* state changed by hook to CLOSED, closing it\n`).ReplaceAllString(out, "")
	if want := "processing order 42\n"; err != nil || out != want {
		t.Errorf("got %q, %v, want %q", out, err, want)
	}
	if keys := server.LockKeys(t, "*"); len(keys) > 0 {
		t.Errorf("keys after the program: got %q, want none", keys)
	}
}

// The minimum versions of Go and go-redis agree in their major and minor numbers.
func TestTheReadmeStatesTheVersionsThatGoModRequires(t *testing.T) {
	var text [2]string
	for i, file := range []string{"README.md", "go.mod"} {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text[i] = string(content)
	}
	for inReadme, inGoMod := range map[string]string{
		`This needs Go (\d+\.\d+) `: `(?m)^go (\d+\.\d+)`,
		`\) (\d+\.\d+) or later\.`:  `/go-redis/v9 v(\d+\.\d+)`,
	} {
		got, want := regexp.MustCompile(inReadme).FindStringSubmatch(text[0]), regexp.MustCompile(inGoMod).FindStringSubmatch(text[1])
		if got == nil || want == nil || got[1] != want[1] {
			t.Errorf("got %q, want the version of %q", got, want)
		}
	}
}

func TestTheReadmeProgramFailsWithTheCauseIfRedisIsDown(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	program := strings.Replace(goBlocks(t, "README.md")[0], "localhost:6379", fixture.ClosedAddr, 1)
	out, err := goTool(t, program, "run")
	if want := `acquire "lock:orders:42": dial tcp ` + fixture.ClosedAddr + ": connect: connection refused\n"; err == nil || !strings.Contains(out, want) { // go-redis may log more
		t.Errorf("got %q, %v, want a failure and %q", out, err, want)
	}
}
