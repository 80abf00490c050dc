package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"
)

func main() {
	if text := os.Getenv(workerVariable); text != "" {
		if err := runWorker(text); err != nil {
			fmt.Fprintln(os.Stderr, "soak worker:", err)
			os.Exit(1)
		}
		return
	}
	os.Exit(runCommand(os.Args[1:]))
}

const usage = `soak: runs lock clients against real servers while it injects faults

  soak run [flags]          run rounds on all topologies (the default command)
  soak check HISTORY...     check saved histories again, without servers
  soak mutations [flags]    inject bugs that the checks must catch; uses -dir, -failover,
                            -only and -seed ("soak controls" is an alias)

flags:
`

// runCommand runs a command line and returns the exit status.
func runCommand(args []string) int {
	verb := ""
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		verb, args = args[0], args[1:]
	}
	logging.Disable() // go-redis logs every failed dial
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var err error
	switch verb {
	case "", "run":
		err = runRounds(ctx, args)
	case "check":
		err = recheck(args)
	case "mutations", "controls":
		err = runOnlyMutations(ctx, args)
	case "help":
		err = flag.ErrHelp
	default:
		err = fmt.Errorf("unknown command %q; the commands are run, check and mutations", verb)
	}
	if errors.Is(err, flag.ErrHelp) {
		fmt.Print(usage)
		flags := newFlags(new(settings))
		flags.SetOutput(os.Stdout)
		flags.PrintDefaults()
		return 0
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		return 1
	}
	return 0
}

// settings are the flags of a run.
type settings struct {
	duration  time.Duration
	seed      uint64
	dir       string
	keep      bool
	short     bool
	only      string
	mutations bool
	failover  bool
	parallel  int
}

func newFlags(s *settings) *flag.FlagSet {
	flags := flag.NewFlagSet("soak", flag.ContinueOnError)
	flags.SetOutput(io.Discard) // runCommand prints the error
	flags.DurationVar(&s.duration, "duration", 10*time.Minute, "time under load, summed over all rounds")
	flags.Uint64Var(&s.seed, "seed", 0, "seed of the run; 0 picks a random one")
	flags.StringVar(&s.dir, "dir", "", "directory for histories and report.json; empty: a temporary one")
	flags.BoolVar(&s.keep, "keep", false, "also keep the histories of rounds without violations")
	flags.BoolVar(&s.short, "short", false, "run one short round of each kind, and then the mutations")
	flags.IntVar(&s.parallel, "at-once", 0, "number of concurrent rounds; 0: two, or three with -failover")
	flags.BoolVar(&s.failover, "failover", false,
		"only the rounds with WithRecoveryDelay and WithReplicaAcks, and their mutations")
	flags.StringVar(&s.only, "only", "", "only rounds and mutations whose names contain this; no minimums apply")
	flags.BoolVar(&s.mutations, "mutations", true, "with -short: run the mutations")
	flags.BoolVar(&s.mutations, "controls", true, "alias of -mutations")
	return flags
}

func parseFlags(args []string) (s settings, err error) {
	if err := newFlags(&s).Parse(args); err != nil {
		return s, err
	}
	if s.duration <= 0 {
		return s, fmt.Errorf("-duration %v: it must be positive", s.duration)
	}
	if s.parallel == 0 {
		s.parallel = 2
		if s.failover {
			s.parallel = 3 // they spend much time in pauses
		}
	}
	if s.parallel < 1 {
		return s, fmt.Errorf("-at-once %d: at least one round must run", s.parallel)
	}
	if s.seed == 0 {
		s.seed = rand.Uint64N(1 << 32)
	}
	if s.dir == "" {
		s.dir, err = os.MkdirTemp("", "soak-")
	} else {
		err = os.MkdirAll(s.dir, 0o755)
	}
	return s, err
}
