package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// The count-down latch: the workload, and its check.

// worksOfEach is how often a latch is counted down.
const worksOfEach = 3

// latches begins a latch whose works others do, and waits until it is open. Every other strand, and each that may be killed, does works.
func latches(g *goroutine) {
	if g.index%2 == 1 || g.worker.config.Mortal {
		g.workOff()
		return
	}
	w := g.worker
	g.holds++
	name := fmt.Sprintf("latch:%s-%d", g.id, g.holds)
	latch := w.client.CountDownLatch(name)
	if _, err := latch.TrySetCount(w.ctx, worksOfEach); err != nil {
		g.pause(10 * time.Millisecond)
		return
	}
	g.postWorks(name)
	ctx, cancel := context.WithTimeout(w.ctx, 10*time.Second) // whoever dies leaves its work undone
	defer cancel()
	e := event{Kind: kindOpened, Call: now(), Worker: w.config.Name, Lock: name}
	err := latch.Wait(ctx)
	e.Time, e.Err, e.Value = now(), text(err), w.register.begun(name)
	w.record.note(e)
	if err != nil {
		_, _ = latch.Delete(context.Background())
	}
}

// postWorks queues the work items of a latch, as entries of the form "latch item...". The items of one entry run in sequence.
//
// Concurrent items test racing count-downs, but rarely expose a duplicated one: the check detects an early opening only while
// an item has not started, and they usually all start before a command is resent. So half of the latches use a single entry.
func (g *goroutine) postWorks(latch string) {
	entries := make([]string, worksOfEach)
	for i := range entries {
		entries[i] = strconv.Itoa(i)
	}
	if g.chance(0.5) {
		entries = []string{strings.Join(entries, " ")}
	}
	for _, entry := range entries {
		g.worker.register.post("latches", latch+" "+entry)
	}
}

// workOff does a work of somebody's latch. Half of them are counted by name, and by two calls.
func (g *goroutine) workOff() {
	w := g.worker
	text, err := w.register.receive("latches")
	if err != nil {
		fatal(err)
	}
	name, works, found := strings.Cut(text, " ")
	if !found {
		g.pause(g.between(0, 10*time.Millisecond))
		return
	}
	work, rest, more := strings.Cut(works, " ")
	latch := w.client.CountDownLatch(name)
	w.register.begin(name)
	e := event{Kind: kindCounted, Call: now(), Worker: w.config.Name, Lock: name}
	if g.chance(0.5) {
		err = latch.CountDown(w.ctx)
	} else if err = latch.CountDownOnce(w.ctx, work); err == nil {
		err = latch.CountDownOnce(w.ctx, work)
	}
	if e.Time = now(); err == nil {
		w.record.note(e)
	}
	if more {
		g.pause(g.between(0, 20*time.Millisecond)) // time for the waiter to observe an early opening
		w.register.post("latches", name+" "+rest)
	}
}

// begin notes that a work is about to be counted.
func (r register) begin(latch string) {
	if err := r.rdb.Incr(context.Background(), "begun:"+latch).Err(); err != nil {
		fatal(fmt.Errorf("the register does not answer: %w", err))
	}
}

// begun is how many works were about to be counted, or were.
func (r register) begun(latch string) int64 {
	text, err := r.rdb.Get(context.Background(), "begun:"+latch).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		fatal(fmt.Errorf("the register does not answer: %w", err))
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// opened finds waiters who went on before all works were done. Those who went on late are found among the stalls.
func (a *analysis) opened() {
	for _, e := range a.events {
		if e.Kind != kindOpened || e.Err != "" {
			continue
		}
		a.figures.Latches++
		if e.Value < worksOfEach {
			a.blame(checkOpened, e.Lock, e.Time, "open after %d of %d works", e.Value, worksOfEach)
		}
	}
}

// countedDown is when the last work of a latch was counted, or the end of time.
func (a *analysis) countedDown(latch string) int64 {
	if a.counts == nil {
		a.counts = map[string][]int64{}
		for _, e := range a.events { // in order of their ends
			if e.Kind == kindCounted {
				a.counts[e.Lock] = append(a.counts[e.Lock], e.Time)
			}
		}
	}
	if counts := a.counts[latch]; len(counts) == worksOfEach {
		return counts[worksOfEach-1]
	}
	return stillPending
}
