package main

import (
	"bufio"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// newClient returns the clients of a new server.
func newClient(t *testing.T) (*holdfast.Client, *redis.Client) {
	rdb := redistest.Start(t).Client(t)
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client, rdb
}

// An expired holder's write is rejected after its successor has read, and again after the
// successor has written. The successor's writes succeed, and a write without the lock
// fails.
func TestTheTableRefusesTheOlderToken(t *testing.T) {
	client, _ := newClient(t)
	db, _ := openAccounts(t, nil)
	account := client.FencedLock("lock:account")
	var holders []context.Context
	for range 2 {
		hold, err := account.Lock(t.Context(), holdfast.WithLease(50*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		holders = append(holders, context.WithoutCancel(hold.Context(t.Context()))) // ignores its loss
	}
	if _, err := read(holders[1], db, account, "checking"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := save(holders[0], db, account, "checking", 1); !errors.Is(err, errStaleToken) {
			t.Errorf("the first holder: got %v, want %v", err, errStaleToken)
		}
		if err := save(holders[1], db, account, "checking", 2); err != nil {
			t.Fatal(err)
		}
	}
	if err := save(t.Context(), db, account, "checking", 3); err == nil {
		t.Error("save without the lock: got nil, want an error")
	}
}

// No money is lost when three processes are paused at random for longer than the lease.
func TestNoDepositIsLost(t *testing.T) {
	dir := t.TempDir()
	path, program := filepath.Join(dir, "accounts.db"), filepath.Join(dir, "fencing")
	if out, err := exec.Command("go", "build", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	server := redistest.Start(t)
	var deposits atomic.Int64
	var all []*exec.Cmd
	ended := make(chan struct{})
	for range 3 {
		cmd := exec.Command(program, path)
		cmd.Env = append(os.Environ(), "REDIS_URL=redis://"+server.Addr())
		stderr, err := cmd.StderrPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, cmd)
		go func() { // ends with the process
			for text := bufio.NewScanner(stderr); text.Scan(); {
				if strings.Contains(text.Text(), "balance ") {
					deposits.Add(1)
				}
			}
			_ = cmd.Wait()
			ended <- struct{}{}
		}()
	}
	for range 6 {
		time.Sleep(rand.N(300 * time.Millisecond)) // stop a process at a random point of its work
		stopped := all[rand.IntN(len(all))].Process
		_ = stopped.Signal(syscall.SIGSTOP)
		time.Sleep(1200 * time.Millisecond) // longer than its lease of a second
		_ = stopped.Signal(syscall.SIGCONT)
	}
	for _, cmd := range all {
		_ = cmd.Process.Signal(syscall.SIGTERM)
	}
	for range all {
		<-ended
	}
	db, err := open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var balance int64
	if err := db.QueryRow(`SELECT SUM(balance) FROM accounts`).Scan(&balance); err != nil || balance != deposits.Load() || balance < 20 {
		t.Errorf("got a balance of %d (%v) after %d deposits, want the same, and more than 20", balance, err, deposits.Load())
	}
}
