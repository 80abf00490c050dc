package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// pin has client and server run on one processor. With a single caller it is chance where the kernel puts them, and that made
// half of a ratio. The function that it returns lets them go.
func (b *bench) pin() (free func() error, err error) {
	processes := []int{os.Getpid(), b.redis.cmd.Process.Pid}
	if b.jvm != nil {
		processes = append(processes, b.jvm.cmd.Process.Pid)
	}
	for _, s := range b.replication {
		processes = append(processes, s.cmd.Process.Pid)
	}
	before, err := exec.Command("taskset", "-cp", strconv.Itoa(os.Getpid())).Output()
	if err != nil {
		return func() error { return nil }, fmt.Errorf("taskset, which puts client and server on one processor: %w", err)
	}
	_, all, _ := strings.Cut(strings.TrimSpace(string(before)), ": ")
	one, _, _ := strings.Cut(strings.ReplaceAll(all, "-", ","), ",")
	move := func(to string) (err error) {
		for _, process := range processes {
			err = errors.Join(err, moveThreads(process, to))
		}
		return err
	}
	return func() error { return move(all) }, move(one)
}

// moveThreads moves all threads of a process; later ones follow. taskset fails if one of them ends while it goes through them: then it
// begins again.
func moveThreads(process int, to string) (err error) {
	for range 20 {
		if err = exec.Command("taskset", "-acp", to, strconv.Itoa(process)).Run(); err == nil {
			return nil
		}
	}
	return fmt.Errorf("taskset -acp %s %d: %w", to, process, err)
}
