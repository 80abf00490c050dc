package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/mutations"
)

// A mutationResult records whether a mutation was caught.
type mutationResult struct {
	Name   string   `json:"name"`
	Caught bool     `json:"caught"`
	By     []string `json:"by"` // all checks that reported a violation
	Why    string   `json:"why,omitempty"`
}

func runOnlyMutations(ctx context.Context, args []string) error {
	s, err := parseFlags(args)
	if err != nil {
		return err
	}
	rep := newReport(s.seed)
	rep.Valid = true
	if rep.Mutations, err = runMutations(ctx, s); err != nil {
		return err
	}
	return rep.err()
}

// roundsPerMutation is the number of rounds that a mutation gets to show itself. Some
// show only if a message arrives in the few milliseconds without a subscription.
const roundsPerMutation = 3

// parallelMutations is the number of mutations that run concurrently. They are mostly
// idle.
const parallelMutations = 4

// runMutations builds the workers for each selected mutation and runs its round.
func runMutations(ctx context.Context, s settings) ([]mutationResult, error) {
	outcomes := make([]mutationResult, len(mutationRounds))
	failures := make([]error, len(mutationRounds))
	slots := make(chan struct{}, parallelMutations)
	var group sync.WaitGroup
	for i, m := range mutationRounds {
		if !strings.Contains(m.name, s.only) || s.failover && (!m.round.Failover || m.round.reliesOnGrace()) {
			continue
		}
		if m.since != "" && olderThan(redisVersion(), m.since) {
			fmt.Printf("%-56s skipped: it needs Redis %s or Valkey\n", m.name, m.since)
			continue
		}
		need := 1
		if m.round.Failover { // it has many more servers
			need = 2
		}
		for range need {
			slots <- struct{}{}
		}
		if ctx.Err() != nil {
			break
		}
		binary, err := m.build(ctx, s.dir, i)
		if err != nil {
			return nil, err
		}
		group.Go(func() {
			defer func() {
				for range need {
					<-slots
				}
			}()
			rounds := 0
			for n := range roundsPerMutation {
				rounds++
				reseeded := s
				reseeded.seed += uint64(n)
				outcomes[i], failures[i] = m.run(ctx, reseeded, i, binary)
				if outcomes[i].Caught || failures[i] != nil || ctx.Err() != nil {
					break
				}
			}
			o := outcomes[i]
			fmt.Printf("%-56s caught: %v, in round %d by %s %s\n", o.Name, o.Caught, rounds, strings.Join(o.By, ", "), o.Why)
		})
	}
	group.Wait()
	outcomes = slices.DeleteFunc(outcomes, func(o mutationResult) bool { return o.Name == "" })
	return outcomes, errors.Join(failures...)
}

// olderThan compares the major and minor numbers of two versions.
func olderThan(version, other string) bool {
	var x, y [2]int
	_, _ = fmt.Sscanf(version, "%d.%d", &x[0], &x[1])
	_, _ = fmt.Sscanf(other, "%d.%d", &y[0], &y[1])
	return slices.Compare(x[:], y[:]) < 0
}

// build compiles the workers with the mutation, and returns the binary's path. It fails
// if the mutation no longer matches the library.
func (m mutationRound) build(ctx context.Context, dir string, i int) (string, error) {
	root, err := libraryRoot(ctx)
	if err != nil {
		return "", err
	}
	at := slices.IndexFunc(mutations.Soak, func(other mutations.Mutation) bool { return other.Name == m.name })
	if at < 0 {
		return "", fmt.Errorf("package mutations does not define %q", m.name)
	}
	dir = filepath.Join(dir, fmt.Sprintf("mutant-%02d", i))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	overlay, err := mutations.Soak[at].Overlay(root, dir)
	if err != nil {
		return "", err
	}
	binary := filepath.Join(dir, "soak")
	build := exec.CommandContext(ctx, "go", "build", "-overlay", overlay, "-o", binary, ".")
	build.Dir = filepath.Join(root, "tests", "soak")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("mutation %q: %w\n%s", m.name, err, out)
	}
	return binary, nil
}

// libraryRoot returns the directory of the library's source.
func libraryRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/holdfast-go/holdfast").Output()
	if err != nil {
		return "", fmt.Errorf("mutations are built from source, so run them in the directory tests/soak: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// run runs the round once and reports whether an expected check caught the mutation.
func (m mutationRound) run(ctx context.Context, s settings, i int, binary string) (mutationResult, error) {
	r := m.round
	r.Name, r.Seed = fmt.Sprintf("mutation-%02d", i), s.seed
	if r.Topology == "" {
		r.Topology = "standalone"
	}
	if r.Duration == 0 {
		r.Duration = 8 * time.Second
	}
	if r.Workers == 0 {
		r.Workers = 3
	}
	running := &runner{round: r, binary: binary, skipLeakCheck: true}
	if err := running.run(ctx, s.dir); err != nil {
		return mutationResult{Name: m.name, Why: err.Error()}, nil
	}
	recorded, events, err := readHistory(running.history)
	if err != nil {
		return mutationResult{Name: m.name}, err
	}
	o := mutationResult{Name: m.name}
	for _, v := range analyze(recorded, events).violations {
		if !slices.Contains(o.By, v.Check) {
			o.By = append(o.By, v.Check)
		}
		o.Caught = o.Caught || slices.Contains(m.caughtBy, v.Check)
	}
	slices.Sort(o.By)
	if !o.Caught {
		o.Why = fmt.Sprintf("want one of %v; history %s", m.caughtBy, running.history)
	} else {
		_ = os.Remove(running.history)
	}
	return o, nil
}
