package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// A progress prints the status of the concurrent rounds, and collects their results in
// the report.
type progress struct {
	mu      sync.Mutex // also guards the report
	report  *report
	running map[string]*runner
	started time.Time
	width   int // of the status line that the next one overwrites
	done    chan struct{}
	stopped chan struct{}
}

// startProgress prints a status line every second on a terminal, and otherwise every 30
// s.
func startProgress(r *report) *progress {
	p := &progress{report: r, running: map[string]*runner{}, started: time.Now(),
		done: make(chan struct{}), stopped: make(chan struct{})}
	every := 30 * time.Second
	if info, err := os.Stdout.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
		every = time.Second
	}
	go func() {
		defer close(p.stopped)
		for tick := time.Tick(every); ; {
			select {
			case <-tick:
				p.show(every == time.Second)
			case <-p.done:
				return
			}
		}
	}()
	return p
}

func (p *progress) stop() {
	close(p.done)
	<-p.stopped
}

// show prints the totals of the finished and the running rounds.
func (p *progress) show(overwrite bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	acquired, faults := int64(p.report.Total.Acquired), int64(p.report.Total.AllFaults)
	for _, run := range p.running {
		a := run.acquired()
		acquired += a
		faults += run.faults.Load()
	}
	line := fmt.Sprintf("%7v  %d acquired, %d faults, %d violations; running %s",
		time.Since(p.started).Round(time.Second), acquired, faults, len(p.report.Violations),
		strings.Join(sortedKeys(p.running), ", "))
	if overwrite {
		fmt.Printf("\r%-*s\r%s", p.width, "", line)
		p.width = len(line)
		return
	}
	fmt.Println(line)
}

// runRound runs one round and checks its history. It keeps the history if the round had
// violations or ended early.
func (p *progress) runRound(ctx context.Context, run *runner, s settings) {
	p.mu.Lock()
	p.running[run.Name] = run
	p.mu.Unlock()
	err := run.run(ctx, s.dir)
	var a *analysis
	recorded, events, readErr := readHistory(run.history)
	if readErr == nil {
		a = analyze(recorded, events)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.running, run.Name)
	if err != nil && ctx.Err() == nil {
		p.report.Invalid = append(p.report.Invalid, fmt.Sprintf("%s: %v", run.Name, err))
	}
	if readErr != nil {
		p.report.Invalid = append(p.report.Invalid, readErr.Error())
		return
	}
	p.report.add(a)
	fmt.Printf("\r%-*s\r%-20s %6d acquired %5d faults %d violations\n", p.width, "", run.Name,
		a.stats.Acquired, a.stats.AllFaults, len(a.violations))
	if len(a.violations) > 0 || a.Stuck != "" {
		p.report.Kept = append(p.report.Kept, run.history)
	} else if !s.keep {
		_ = os.Remove(run.history)
	}
}
