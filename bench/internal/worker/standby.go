package worker

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"
)

const (
	probeInterval = 100 * time.Millisecond
	probeTimeout  = time.Second
)

// A Status describes a worker since its start.
type Status struct {
	Leading int // names that it leads now
	Lost    int // leaderships that it has lost
	CPU     time.Duration
	Err     string // the last permanent error of Lead
}

// Compete starts one candidate for each of that many names, and returns immediately.
func (w *Worker) Compete(names int, _ *struct{}) error {
	for i := range names {
		go func() { // ends with the process
			if err := w.Library.Lead(fmt.Sprint("leader:", i), w.leadershipChanged); err != nil {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.status.Err = err.Error()
			}
		}()
	}
	return nil
}

func (w *Worker) leadershipChanged(leading bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if leading {
		w.status.Leading++
	} else {
		w.status.Leading--
		w.status.Lost++
	}
}

// Status returns the worker's status.
func (w *Worker) Status(_ struct{}, status *Status) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	*status = w.status
	status.CPU = CPUTime()
	return nil
}

// A Probe is one attempt to acquire a free lock.
type Probe struct {
	Took     time.Duration
	Acquired bool
}

// Probe acquires and releases new names for the duration d. Attempts start on a fixed
// schedule, because waiting for each would take fewer samples during a stall.
func (w *Worker) Probe(d time.Duration, probes *[]Probe) error {
	results := make([]Probe, d/probeInterval)
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	var attempts sync.WaitGroup
	for i := range results {
		<-ticker.C
		attempts.Go(func() { results[i] = w.probe(fmt.Sprintf("free:%d:%d", os.Getpid(), i)) })
	}
	attempts.Wait()
	*probes = results
	return nil
}

// probe returns after probeTimeout at the latest, even if the library ignores the
// context's deadline.
func (w *Worker) probe(name string) Probe {
	start, result := time.Now(), make(chan Probe, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
		defer cancel()
		unlock, err := w.Library.Acquire(ctx, name)
		result <- Probe{Took: time.Since(start), Acquired: err == nil}
		if err == nil {
			_ = unlock(context.Background()) // the name is not used again
		}
	}()
	select {
	case p := <-result:
		return p
	case <-time.After(probeTimeout):
		return Probe{Took: probeTimeout}
	}
}
