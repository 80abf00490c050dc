// Compare runs the same scenarios with two builds of the progress test, and fails if a class
// of caller is worse off with the second. scripts/compare.sh builds them.
//
//	compare BASE_BINARY NEW_BINARY [SEED...]
//
// It exits with 1 after a loss or a failure of the new build, and with 2 if it cannot
// compare.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast-go/holdfast/tests/progress"
)

// defaultSeeds returns a short scenario for each type of lock, and the first applications,
// pools, services and ordinary loads.
func defaultSeeds() []uint64 {
	seeds := slices.Clone(progress.QuickSeeds)
	for i := range uint64(40) {
		seeds = append(seeds, progress.FirstApplicationSeed+i)
	}
	for i := range uint64(12) {
		seeds = append(seeds, progress.FirstPoolSeed+i)
	}
	for i := range uint64(progress.ServiceKinds) {
		seeds = append(seeds, progress.FirstServiceSeed+i)
	}
	for i := range uint64(progress.Disturbances) {
		seeds = append(seeds, progress.FirstOrdinarySeed+i, progress.FirstOrdinaryMultiSeed+i)
	}
	return append(seeds,
		progress.FirstServiceSeed+43,  // multi locks with a long wait
		progress.FirstOrdinarySeed+91, // a move of Redis with many names
	)
}

func main() {
	seeds, err := parseSeeds(strings.Join(os.Args[min(3, len(os.Args)):], " "))
	if err != nil || len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, errors.Join(err, errors.New("usage: compare BASE_BINARY NEW_BINARY [SEED...]")))
		os.Exit(2)
	}
	results, slots := make(chan result), make(chan struct{}, runtime.NumCPU())
	go func() {
		var running sync.WaitGroup
		for _, seed := range seeds {
			slots <- struct{}{}
			running.Go(func() {
				results <- compare(seed, binary(os.Args[1]).play, binary(os.Args[2]).play)
				<-slots
			})
		}
		running.Wait()
		close(results)
	}()
	worse, skipped := 0, 0
	for r := range results {
		fmt.Print(r)
		if r.newErr != nil || len(r.losers()) > 0 {
			worse++
		} else if r.baseErr != nil {
			skipped++
		}
	}
	fmt.Printf("%d scenarios: %d with a loss or a failure, %d that the base could not run\n", len(seeds), worse, skipped)
	switch {
	case worse > 0:
		os.Exit(1)
	case skipped == len(seeds):
		os.Exit(2)
	}
}

// parseSeeds accepts numbers that are separated by spaces or commas.
func parseSeeds(list string) (seeds []uint64, err error) {
	for _, word := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		seed, err := strconv.ParseUint(word, 10, 64)
		if err != nil || seed == 0 {
			return nil, fmt.Errorf("a seed must be a positive whole number, got %q", word)
		}
		seeds = append(seeds, seed)
	}
	if len(seeds) == 0 {
		return defaultSeeds(), nil
	}
	return seeds, nil
}

// A binary is the path of a build of the progress test.
type binary string

// play runs one scenario. Each gets its own process, because an old library may crash.
func (b binary) play(seed uint64, variant int) (report progress.Report, err error) {
	file, err := os.CreateTemp("", "holdfast-report")
	if err != nil {
		return report, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	cmd := exec.Command(string(b), "-test.run=^TestLocksKeepServingUnderAnyLoad$", "-test.timeout=3m",
		fmt.Sprint("-seed=", seed), fmt.Sprint("-variant=", variant), "-report="+file.Name())
	cmd.Env = append(os.Environ(), "CI=true", "GOMAXPROCS=1") // CI makes a missing prerequisite an error
	if output, err := cmd.CombinedOutput(); err != nil {
		return report, fmt.Errorf("%w\n%.1500s", err, output)
	}
	err = json.NewDecoder(file).Decode(&report)
	return report, err
}
