package fairlock

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// fairProcessArgs is the environment variable that turns the test binary into a child
// process with waiters for the fair lock "orders". It has the server's address, the
// number of waiters, their waiter lease, and how often each one acquires the lock. If
// that is 0, the waiter acquires the lock once and keeps it.
const fairProcessArgs = "HOLDFAST_FAIR_PROCESS"

// startFairProcess starts a child process, and returns once it has created its client.
func startFairProcess(t *testing.T, addr string, waiters int, lease time.Duration, turns int) *fixture.Process {
	t.Helper()
	cmd := exec.Command(fixture.TestBinary)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d %v %d", fairProcessArgs, addr, waiters, lease, turns))
	cmd.Stderr = os.Stderr
	return fixture.StartChild(t, cmd)
}

// runFairProcess is the main function of the child. It prints "got" when a waiter that
// keeps the lock has acquired it, and "finished" when all waiters have had their turns.
func runFairProcess() {
	var addr string
	var waiters, turns int
	var lease time.Duration
	if _, err := fmt.Sscan(os.Getenv(fairProcessArgs), &addr, &waiters, (*fixture.Duration)(&lease), &turns); err != nil {
		panic(err)
	}
	go func() { // the parent has died when standard input ends
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	rdb := redistest.NewClient(&redis.Options{Addr: addr})
	client, err := holdfast.New(rdb)
	if err != nil {
		panic(err)
	}
	l := client.FairLock("orders", holdfast.WithWaiterLease(lease))
	fmt.Println("held") // the line that fixture.StartChild waits for; no lock is held yet
	var all sync.WaitGroup
	for range waiters {
		all.Go(func() {
			if turns == 0 {
				_, err := l.Lock(context.Background())
				fmt.Println("got", err)
				select {}
			}
			for range turns {
				takeTurn(rdb, l)
			}
		})
	}
	all.Wait()
	fmt.Println("finished")
	select {} // until standard input ends
}

// takeTurn acquires and releases l once. While it holds the lock, it appends its arrival
// and its client ID to the list "grants", and checks that no other owner is inside. It
// prints a line that starts with "failed" for each error.
func takeTurn(rdb *redis.Client, l holdfast.Lock) {
	ctx := context.Background()
	h, err := l.Lock(ctx)
	if err != nil {
		fmt.Println("failed", err)
		return
	}
	order := h.(*holding.Hold).FairOrder()
	client, _, _ := strings.Cut(h.Owner(), ":")
	if err := rdb.RPush(ctx, "grants", fmt.Sprintf("%d %d %s", order.ServerTime, order.Position, client)).Err(); err != nil {
		fmt.Println("failed", err)
	}
	if n := rdb.Incr(ctx, "inside").Val(); n != 1 {
		fmt.Println("failed: got", n, "concurrent holders, want 1")
	}
	rdb.Decr(ctx, "inside")
	if err := h.Unlock(ctx); err != nil {
		fmt.Println("failed", err)
	}
}
