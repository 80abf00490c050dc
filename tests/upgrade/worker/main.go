// Command worker acquires and releases locks on request. The upgrade tests build it
// against this version of the library and against older ones, so this file uses only the
// API that all of them have.
//
// It reads commands from standard input, and replies to each with "<id> <result>":
//
//	<id> lock|try <kind> <name>...    held or the error, and later ended; done for a latch
//	<id> lease <kind> <name>...       like lock, with a fixed lease of ten minutes
//	<id> requests                     requests <advisory queue operations so far>
//	<id> unlock                       unlocked, or the error
//	<id> force <kind> <name>...       freed, or free
//	<id> owner <kind> <name>          owner <owner>, or the error
//	<id> takeup <kind> <name> <token> like lock, with a transfer token
//	<id> contend <kind> <name>        failed, after an error; see contend
//	<id> compete <kind> <name>        like contend, with renewed leases that may be lost
//
// Acquiring a fenced lock also prints "token <fencing token>".
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

var longLease = holdfast.WithLease(10 * time.Minute)

func main() {
	rdb := redis.NewClient(&redis.Options{Addr: os.Args[1]})
	requests := new(queueRequests)
	rdb.AddHook(requests)
	client, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(3*time.Second))
	if err != nil {
		fmt.Println("0", err)
		os.Exit(1)
	}
	w := &worker{rdb: rdb, client: client, requests: requests, holds: map[string]holdfast.Hold{}}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go w.do(words[0], words[1], words[2:]) // ends with the process at the latest
	}
}

type worker struct {
	rdb      *redis.Client
	client   *holdfast.Client
	requests *queueRequests
	mu       sync.Mutex
	holds    map[string]holdfast.Hold
}

func (w *worker) lock(kind string, names []string) holdfast.Lock {
	if other := laterLocks[kind]; other != nil {
		return other(w.client, names[0])
	}
	switch kind {
	case "fair":
		return w.client.FairLock(names[0])
	case "multi":
		locks := make([]holdfast.Lock, len(names))
		for i, name := range names {
			locks[i] = w.client.RLock(name)
		}
		return w.client.MultiLock(locks...)
	}
	return w.client.RLock(names[0])
}

// laterKinds has the kinds that the first version lacks; later_kinds.go adds them. The
// operations of a latch return a nil hold.
var laterKinds = map[string]func(ctx context.Context, c *holdfast.Client, name string, opts []holdfast.AcquireOption) (holdfast.Hold, error){}

// laterLocks and laterVerbs have the locks and commands that the first version lacks.
var (
	laterLocks = map[string]func(c *holdfast.Client, name string) holdfast.Lock{}
	laterVerbs = map[string]func(ctx context.Context, w *worker, id string, args []string){}
)

func (w *worker) acquire(ctx context.Context, kind string, names []string, opts []holdfast.AcquireOption) (holdfast.Hold, error) {
	if other := laterKinds[kind]; other != nil {
		return other(ctx, w.client, names[0], opts)
	}
	return w.lock(kind, names).Lock(ctx, opts...)
}

// contend acquires a lock repeatedly, until an error occurs. It counts its turns under id
// in the hash "<name>:turns". The set "<name>:together" collects how many holders were
// inside at the same time.
func (w *worker) contend(ctx context.Context, id, kind, name string, opts ...holdfast.AcquireOption) error {
	for {
		h, err := w.acquire(ctx, kind, []string{name}, opts)
		if err != nil {
			return err
		}
		inside, err := w.rdb.Incr(ctx, name+":inside").Result()
		if err != nil {
			return err
		}
		time.Sleep(time.Millisecond)
		_, err = w.rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
			p.SAdd(ctx, name+":together", inside)
			p.HIncrBy(ctx, name+":turns", id, 1)
			return p.Decr(ctx, name+":inside").Err()
		})
		if err := errors.Join(err, h.Unlock(ctx)); err != nil {
			return err
		}
	}
}

func (w *worker) do(id, verb string, args []string) {
	ctx := context.Background()
	if other := laterVerbs[verb]; other != nil {
		other(ctx, w, id, args)
		return
	}
	switch verb {
	case "unlock":
		w.mu.Lock()
		h := w.holds[id]
		w.mu.Unlock()
		if err := h.Unlock(ctx); err != nil {
			fmt.Println(id, err)
			return
		}
		fmt.Println(id, "unlocked")
	case "force":
		freed, err := w.lock(args[0], args[1:]).ForceUnlock(ctx)
		fmt.Println(id, map[bool]string{true: "freed", false: "free"}[freed], err)
	case "requests":
		fmt.Println(id, "requests", w.requests.Load())
	case "contend":
		// A fixed lease rules out direct handoff, whose holds do not survive a stall.
		fmt.Fprintln(os.Stderr, id, w.contend(ctx, id, args[0], args[1], longLease))
		fmt.Println(id, "failed")
	case "compete":
		err := w.contend(ctx, id, args[0], args[1])
		for errors.Is(err, holdfast.ErrLost) {
			err = w.contend(ctx, id, args[0], args[1])
		}
		fmt.Fprintln(os.Stderr, id, err)
		fmt.Println(id, "failed")
	default:
		var opts []holdfast.AcquireOption
		switch verb {
		case "try":
			opts = append(opts, holdfast.WithWait(0))
		case "lease":
			opts = append(opts, longLease)
		}
		h, err := w.acquire(ctx, args[0], args[1:], opts)
		w.report(id, h, err)
	}
}

// report prints the outcome of an acquisition, and later the end of its hold.
func (w *worker) report(id string, h holdfast.Hold, err error) {
	if err != nil {
		fmt.Println(id, err)
		return
	}
	if h == nil {
		fmt.Println(id, "done")
		return
	}
	w.mu.Lock()
	w.holds[id] = h
	w.mu.Unlock()
	fmt.Println(id, "held")
	<-h.Done()
	fmt.Println(id, "ended")
}

// queueRequests is a hook that counts the operations on advisory queues.
type queueRequests struct{ atomic.Int64 }

func (*queueRequests) DialHook(next redis.DialHook) redis.DialHook { return next }

func (q *queueRequests) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		q.count(cmd)
		return next(ctx, cmd)
	}
}

func (q *queueRequests) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		q.count(cmds...)
		return next(ctx, cmds)
	}
}

func (q *queueRequests) count(cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		for _, arg := range cmd.Args() {
			if fmt.Sprint(arg) == "advisory.queue" {
				q.Add(1)
			}
		}
	}
}
