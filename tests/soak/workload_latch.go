package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// tasksPerLatch is the initial count of a latch.
const tasksPerLatch = 3

// latchWorkload creates a latch, posts its tasks and waits until it opens. Every second
// caller, and every caller of a killable worker, runs tasks instead.
func latchWorkload(c *caller) {
	if c.index%2 == 1 || c.worker.config.Killable {
		c.runLatchTask()
		return
	}
	w := c.worker
	c.holds++
	name := fmt.Sprintf("latch:%s-%d", c.id, c.holds)
	latch := w.client.CountDownLatch(name)
	if _, err := latch.TrySetCount(w.ctx, tasksPerLatch); err != nil {
		c.pause(10 * time.Millisecond)
		return
	}
	c.postLatchTasks(name)
	ctx, cancel := context.WithTimeout(w.ctx, 10*time.Second) // a killed worker abandons its task
	defer cancel()
	e := event{Kind: kindLatchOpened, Call: now(), Worker: w.config.Name, Lock: name}
	err := latch.Wait(ctx)
	e.Time, e.Err, e.Value = now(), errText(err), w.register.startedTasks(name)
	w.recorder.add(e)
	if err != nil {
		_, _ = latch.Delete(context.Background())
	}
}

// postLatchTasks queues the tasks of a latch, as entries of the form "latch task...". The
// tasks of one entry run in sequence.
//
// Concurrent tasks test racing count-downs, but rarely expose a duplicated one: the check
// detects an early opening only while a task has not started, and they usually all start
// before a command is resent. So half of the latches use a single entry.
func (c *caller) postLatchTasks(latch string) {
	entries := make([]string, tasksPerLatch)
	for i := range entries {
		entries[i] = strconv.Itoa(i)
	}
	if c.chance(0.5) {
		entries = []string{strings.Join(entries, " ")}
	}
	for _, entry := range entries {
		c.worker.register.post("latches", latch+" "+entry)
	}
}

// runLatchTask takes a task of any latch and counts the latch down. Half of the tasks
// call CountDownOnce twice with the same name.
func (c *caller) runLatchTask() {
	w := c.worker
	text, err := w.register.receive("latches")
	if err != nil {
		fatal(err)
	}
	name, tasks, found := strings.Cut(text, " ")
	if !found {
		c.pause(c.between(0, 10*time.Millisecond))
		return
	}
	task, rest, more := strings.Cut(tasks, " ")
	latch := w.client.CountDownLatch(name)
	w.register.startTask(name)
	e := event{Kind: kindCountDown, Call: now(), Worker: w.config.Name, Lock: name}
	if c.chance(0.5) {
		err = latch.CountDown(w.ctx)
	} else if err = latch.CountDownOnce(w.ctx, task); err == nil {
		err = latch.CountDownOnce(w.ctx, task)
	}
	if e.Time = now(); err == nil {
		w.recorder.add(e)
	}
	if more {
		c.pause(c.between(0, 20*time.Millisecond)) // time for the waiter to observe an early opening
		w.register.post("latches", name+" "+rest)
	}
}
