package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// runRounds runs cycles of rounds until their time under load reaches -duration, and
// prints the report. With -short, it runs one cycle and then the mutations.
func runRounds(ctx context.Context, args []string) error {
	s, err := parseFlags(args)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	first, single := cycleIn(s.only)
	if !slices.ContainsFunc(plan(s, first), func(r round) bool { return strings.Contains(r.Name, s.only) }) {
		return fmt.Errorf("no round's name contains %q", s.only)
	}
	rep := newReport(s.seed)
	fmt.Printf("seed %d, histories in %s\n", s.seed, s.dir)
	status := startProgress(rep)
	var loadTime atomic.Int64 // time under load, planned or spent
	enough := func() bool { return !s.short && time.Duration(loadTime.Load()) >= s.duration }
	slots := make(chan struct{}, s.parallel)
	var group sync.WaitGroup
	for cycle := first; ctx.Err() == nil && (cycle == first || !single && !s.short && !enough()); cycle++ {
		for _, r := range plan(s, cycle) {
			if !strings.Contains(r.Name, s.only) || enough() && s.only == "" {
				continue
			}
			if r.runsAlone() {
				group.Wait()
			}
			slots <- struct{}{}
			if ctx.Err() != nil {
				break
			}
			if !r.Failover || r.Acks > 0 || s.only != "" { // failover rounds count only with both options
				loadTime.Add(int64(r.Duration))
			}
			group.Go(func() {
				run := &runner{round: r, binary: self}
				status.runRound(ctx, run, s)
				if run.Stuck != "" { // another round makes up for it
					loadTime.Add(int64(min(0, run.Duration-r.Duration)))
				}
				<-slots
			})
			if r.runsAlone() {
				group.Wait()
			}
		}
	}
	group.Wait()
	status.stop()
	if s.short && s.mutations && ctx.Err() == nil {
		rep.Mutations, err = runMutations(ctx, s)
		if err != nil {
			rep.Invalid = append(rep.Invalid, err.Error())
		}
	}
	if ctx.Err() == nil && s.only == "" {
		rep.checkMinimums(s)
	}
	rep.Valid = len(rep.Invalid) == 0
	fmt.Println()
	rep.printTable(os.Stdout)
	if err := rep.write(filepath.Join(s.dir, "report.json")); err != nil {
		return err
	}
	return rep.err()
}

// cycleIn returns the cycle with which a round's name such as "04-held" begins, or 0 and
// false if there is none.
func cycleIn(name string) (cycle int, ok bool) {
	prefix, _, _ := strings.Cut(name, "-")
	cycle, err := strconv.Atoi(prefix)
	if err != nil {
		return 0, false
	}
	return cycle, true
}

// recheck checks saved histories without starting servers.
func recheck(args []string) error {
	flags := flag.NewFlagSet("check", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() == 0 {
		return errors.New("check: no history file given")
	}
	rep := newReport(0)
	for _, path := range flags.Args() {
		r, events, err := readHistory(path)
		if err != nil {
			return err
		}
		rep.Seed = r.Seed
		rep.add(analyze(r, events))
		rep.Kept = append(rep.Kept, path)
	}
	rep.Valid = true
	rep.printTable(os.Stdout)
	return rep.err()
}
