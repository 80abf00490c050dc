package demo

import (
	"flag"
	"os"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *picture == "" {
		lease = redistest.ShortLease
	}
	clitest.Main(m, func(args []string) int {
		if len(args) > 0 && args[0] == WorkerCommand {
			return RunWorker(os.Stdin, os.Stdout)
		}
		root := &cobra.Command{Use: "holdfast"}
		root.AddCommand(Command(os.Stdout))
		return cli.Execute(root, args)
	})
}

// A program is a running demo.
type program struct {
	*clitest.Program
	t *testing.T
}

func start(t *testing.T, args ...string) *program {
	t.Helper()
	return startOn(t, clitest.OutputFile(t), args...)
}

func startOn(t *testing.T, out *os.File, args ...string) *program {
	t.Helper()
	return &program{clitest.StartOn(t, out, args...), t}
}
