package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/soak/mutations"
)

// A control is a planted bug: a small edit of the library, in a copy that only the
// workers of one short round are built from. The round must fail by one of the checks
// that are named, or the checks are worth nothing.
type control struct {
	name   string
	round  round
	caught []string // by any of these checks
	since  string   // the oldest Redis version on which it is a bug, if any
}

var controls = append(libraryControls, failoverControls...)

var libraryControls = []control{
	{
		name:   "release without an owner check",
		round:  round{Load: map[string]int{"hot": 4, "stay": 4, "victim": 3}, Rate: 30, Faults: []string{}, Duration: 10 * time.Second},
		caught: []string{checkOverlap},
	}, {
		name: "RESTORE replaces a held lock",
		// Acquires of a contended lock go through the advisory queue and never use RESTORE.
		round:  round{Load: map[string]int{"cold": 12}, Gentle: true, Faults: []string{}, Duration: 10 * time.Second},
		caught: []string{checkOverlap},
	}, {
		name:   "renewal without an owner check",
		round:  round{Lossy: true, Load: map[string]int{"victim": 4}, OwnLoad: map[string]int{"force": 2}, Gentle: true, Faults: []string{}, Duration: 12 * time.Second},
		caught: []string{checkBound},
	}, {
		name:   "duplicates change the hold count",
		round:  round{Load: map[string]int{"reenter": 4}, Rate: 30, Faults: []string{}, Duration: 12 * time.Second},
		caught: []string{checkOverlap, checkLoss}, // freed too early, whether somebody else came in or not
	}, {
		name:   "an owner is reused after an unknown outcome",
		round:  round{Load: map[string]int{"reenter": 3, "stay": 4, "victim": 3}, Rate: 60, Faults: []string{}, Duration: 14 * time.Second},
		caught: []string{checkOverlap, checkLoss}, // its hold is freed under it, whether somebody else came in or not
	}, {
		name:   "no rollback",
		round:  round{Load: map[string]int{"cancel": 6}, Rate: 6, Faults: []string{}, Duration: 12 * time.Second},
		caught: []string{checkStall},
	}, {
		name:   "resubscribing wakes no waiter",
		round:  round{Workers: 2, Load: map[string]int{"hot": 4, "patient": 4}, Gentle: true, Faults: []string{"CLIENT KILL pubsub"}, Pace: 300 * time.Millisecond},
		caught: []string{checkStall},
	}, {
		name: "a half-open subscription goes unnoticed",
		round: round{Workers: 2, Load: map[string]int{"patient": 2}, Gentle: true, Faults: []string{"all subscriptions half-open"}, Pace: 2 * time.Second,
			Once: true, Duration: 16 * time.Second},
		caught: []string{checkStall},
	}, {
		name:   "the trust window starts at the reply",
		round:  round{Load: map[string]int{"hot": 2, "stay": 4}, Rate: 40, Faults: []string{}, Duration: 10 * time.Second},
		caught: []string{checkWindow, checkOverlap},
	}, {
		name:   "releases are not repeated after a failover",
		round:  plannedRound.lasting(14 * time.Second),
		caught: []string{checkStall},
	}, {
		name:   "no persistence, and kill -9",
		round:  round{Forgetful: true, Load: map[string]int{"hot": 4, "keep": 2}, Gentle: true, Faults: []string{"kill -9"}, Pace: 700 * time.Millisecond},
		caught: []string{checkOverlap},
	}, {
		name: "a dead waiter stays at the head of the fair queue",
		round: round{Mortals: 1, Load: map[string]int{"fair": 4}, Gentle: true, Faults: []string{"worker killed"}, Pace: time.Second / 2,
			Alone: true, Duration: 14 * time.Second}, // one early death: it excuses the seconds after it
		caught: []string{checkStall},
	}, {
		name:   "fencing tokens are a plain counter",
		round:  round{Load: map[string]int{"fenced": 1}, Gentle: true, Faults: []string{}},
		caught: []string{checkToken},
	}, {
		name:   "a transfer is accepted without an owner check",
		round:  round{Load: map[string]int{"gift": 4}, Gentle: true, Faults: []string{}},
		caught: []string{checkOverlap},
	}, {
		name:   "Unlock ignores the minimum hold time",
		round:  round{Load: map[string]int{"tick": 10}, Gentle: true, Faults: []string{}},
		caught: []string{checkKept},
	}, {
		name:   "a leader uses the client's default lease",
		round:  round{Workers: 2, Mortals: 2, Load: map[string]int{"lead": 30}, Gentle: true, Faults: []string{killed}, Pace: 400 * time.Millisecond, Duration: 14 * time.Second},
		caught: []string{checkStall},
	}, {
		name:   "a non-reentrant lock is reentered",
		round:  round{Load: map[string]int{"fan": 2}, Gentle: true, Faults: []string{}},
		caught: []string{checkOverlap},
	}, {
		name:   "releasing a read hold frees its owner's write hold",
		round:  round{Load: map[string]int{"readers": 6}, Gentle: true, Faults: []string{}},
		caught: []string{checkOverlap},
	}, {
		name:   "a reader has no lease of its own",
		round:  round{Load: map[string]int{"readers": 6}, Gentle: true, Faults: []string{}},
		caught: []string{checkOverlap},
	}, {
		name:   "a writer ignores active readers",
		round:  round{Load: map[string]int{"readers": 6}, Gentle: true, Faults: []string{}},
		caught: []string{checkOverlap},
	}, {
		name:   "a renewal does not extend permits",
		round:  round{Load: map[string]int{"seats": 6}, Gentle: true, Faults: []string{}, Duration: 12 * time.Second},
		caught: []string{checkOverlap},
	}, {
		name:   "permits with IDs are granted although too few are free",
		round:  round{Load: map[string]int{"seats": 6}, Gentle: true, Faults: []string{}},
		caught: []string{checkOverlap},
	}, {
		name:   "a duplicate counts a latch down again",
		round:  round{Load: map[string]int{"latches": 6}, Rate: 30, Faults: []string{}, Duration: 12 * time.Second},
		caught: []string{checkOpened},
	}, {
		name:   "a latch opens without notifying its waiters",
		round:  round{Load: map[string]int{"latches": 6}, Gentle: true, Faults: []string{}},
		caught: []string{checkStall},
	}, {
		name:   "expired entries stay in the advisory queue",
		round:  round{Workers: 2, Mortals: 3, Load: queued, Gentle: true, Faults: []string{waitersStopped}, Pace: time.Second, Duration: 12 * time.Second},
		caught: []string{checkStall},
	}, {
		name:   "the advisory queue notifies no waiter",
		round:  round{Workers: 4, Load: queued, Gentle: true, Faults: []string{}},
		caught: []string{checkStall},
	}, {
		name:   "a dead resting waiter keeps its long lease",
		round:  round{Workers: 2, Mortals: 3, Load: queued, Gentle: true, Faults: []string{waitersKilled}, Pace: 2 * time.Second, Duration: 12 * time.Second},
		caught: []string{checkStall},
	},
}

// An outcome is what became of a control.
type outcome struct {
	Name   string   `json:"name"`
	Caught bool     `json:"caught"`
	By     []string `json:"by"` // all checks that found something
	Why    string   `json:"why,omitempty"`
}

func onlyControls(ctx context.Context, args []string) error {
	s, err := parse(args)
	if err != nil {
		return err
	}
	rep := newReport(s.seed)
	rep.Valid = true
	if rep.Controls, err = runControls(ctx, s); err != nil {
		return err
	}
	return rep.verdict()
}

// controlRounds are how many rounds a planted bug has to show itself in: some do so only if a
// message comes within the few milliseconds in which nobody listens.
const controlRounds = 3

// atOnce is how many controls run side by side; they mostly wait.
const atOnce = 4

// runControls builds the workers of each control and runs its round.
func runControls(ctx context.Context, s settings) ([]outcome, error) {
	outcomes := make([]outcome, len(controls))
	failures := make([]error, len(controls))
	places := make(chan struct{}, atOnce)
	var group sync.WaitGroup
	for i, c := range controls {
		if !strings.Contains(c.name, s.only) || s.failover && !c.round.Failover {
			continue
		}
		if c.since != "" && olderThan(redisVersion(), c.since) {
			fmt.Printf("%-56s skipped: it needs Redis %s or Valkey\n", c.name, c.since)
			continue
		}
		need := 1
		if c.round.Failover { // it has many more servers
			need = 2
		}
		for range need {
			places <- struct{}{}
		}
		if ctx.Err() != nil {
			break
		}
		binary, err := c.build(ctx, s.dir, i)
		if err != nil {
			return nil, err
		}
		group.Go(func() {
			defer func() {
				for range need {
					<-places
				}
			}()
			rounds := 0
			for n := range controlRounds {
				rounds++
				again := s
				again.seed += uint64(n)
				outcomes[i], failures[i] = c.run(ctx, again, i, binary)
				if outcomes[i].Caught || failures[i] != nil || ctx.Err() != nil {
					break
				}
			}
			o := outcomes[i]
			fmt.Printf("%-56s caught: %v, in round %d by %s %s\n", o.Name, o.Caught, rounds, strings.Join(o.By, ", "), o.Why)
		})
	}
	group.Wait()
	outcomes = slices.DeleteFunc(outcomes, func(o outcome) bool { return o.Name == "" })
	return outcomes, errors.Join(failures...)
}

// olderThan compares the major and minor numbers of two versions.
func olderThan(version, other string) bool {
	var x, y [2]int
	_, _ = fmt.Sscanf(version, "%d.%d", &x[0], &x[1])
	_, _ = fmt.Sscanf(other, "%d.%d", &y[0], &y[1])
	return slices.Compare(x[:], y[:]) < 0
}

// build makes the workers' program with the planted bug. An edit that does not fit
// is an error: the library has changed, and the control with it.
func (c control) build(ctx context.Context, dir string, i int) (string, error) {
	root, err := libraryRoot(ctx)
	if err != nil {
		return "", err
	}
	mutation, found := mutations.Named(c.name)
	if !found {
		return "", fmt.Errorf("package mutations does not define %q", c.name)
	}
	files, err := mutation.Apply(root)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, text := range files {
		copied := filepath.Join(dir, fmt.Sprintf("control%d-%s", i, filepath.Base(path)))
		if err := os.WriteFile(copied, []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[path] = copied
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlayFile := filepath.Join(dir, fmt.Sprintf("control%d.json", i))
	if err := os.WriteFile(overlayFile, overlay, 0o644); err != nil {
		return "", err
	}
	binary := filepath.Join(dir, fmt.Sprintf("control%d", i))
	build := exec.CommandContext(ctx, "go", "build", "-overlay", overlayFile, "-o", binary, ".")
	build.Dir = filepath.Join(root, "soak")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("control %q: %w\n%s", c.name, err, out)
	}
	return binary, nil
}

// libraryRoot is where the library's sources are.
func libraryRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/holdfast-go/holdfast").Output()
	if err != nil {
		return "", fmt.Errorf("the controls are built from source: run them in the folder soak: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// run runs the control's round and looks whether it failed as it must.
func (c control) run(ctx context.Context, s settings, i int, binary string) (outcome, error) {
	r := c.round
	r.Name, r.Seed = fmt.Sprintf("control-%02d", i), s.seed
	if r.Topology == "" {
		r.Topology = "standalone"
	}
	if r.Duration == 0 {
		r.Duration = 8 * time.Second
	}
	if r.Workers == 0 {
		r.Workers = 3
	}
	running := &runner{round: r, binary: binary, impatient: true}
	if err := running.run(ctx, s.dir); err != nil {
		return outcome{Name: c.name, Why: err.Error()}, nil
	}
	described, events, err := readHistory(running.history)
	if err != nil {
		return outcome{Name: c.name}, err
	}
	o := outcome{Name: c.name}
	for _, v := range analyse(described, events).found {
		if !slices.Contains(o.By, v.Check) {
			o.By = append(o.By, v.Check)
		}
		o.Caught = o.Caught || slices.Contains(c.caught, v.Check)
	}
	slices.Sort(o.By)
	if !o.Caught {
		o.Why = fmt.Sprintf("want one of %v; history %s", c.caught, running.history)
	} else {
		_ = os.Remove(running.history)
	}
	return o, nil
}
