package interop

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var (
	deployments []*deployment
	java        *agent // shared by all tests that do not need their own process
)

// deploymentsVariable restricts a run to some deployments. Its value is a comma-separated
// list of names, such as "Redis 7.0".
const deploymentsVariable = "HOLDFAST_INTEROP_DEPLOYMENTS"

var core = flag.Bool("core", false, "run only the core tests, and only with the installed redis-server")

// skipInCore skips a test in "make interop-core". Call it if the test is slow, or needs
// another version of Redis or Redisson.
func skipInCore(t *testing.T) {
	t.Helper()
	if *core {
		t.Skip("runs in make interop")
	}
}

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		serveChild()
		return
	}
	flag.Parse()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	var err error
	if java, err = startAgent(redissonVersion); err == nil {
		defer java.close()
		deployments, err = startDeployments()
		defer closeDeployments(deployments)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL: interop:", err)
		return 1
	}
	if wanted := os.Getenv(deploymentsVariable); wanted != "" {
		deployments = slices.DeleteFunc(slices.Clone(deployments), func(d *deployment) bool { return !slices.Contains(strings.Split(wanted, ","), d.name) })
	}
	code := m.Run()
	if code != 0 {
		fmt.Fprintf(os.Stderr, "The end of the Java agent's log:\n%s\n", java.tail())
	}
	results.print(os.Stdout)
	if isFullRun() {
		code = cmp.Or(code, results.compare(os.Stdout))
	}
	return code
}

// isFullRun reports whether this run includes all tests and all deployments.
func isFullRun() bool {
	return !*core && flag.Lookup("test.run").Value.String() == "" && flag.Lookup("test.skip").Value.String() == "" &&
		os.Getenv(deploymentsVariable) == ""
}
