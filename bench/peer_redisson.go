package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// redissonPeer is Redisson in a separate JVM, driven by the agent that `make interop`
// builds. It takes part only if that exists.
var redissonPeer = peer{
	name:     "redisson",
	requests: []string{"evalsha"},
	pairs: func(ctx context.Context, b *bench, callers int) (float64, error) {
		return b.redisson("lock", callers)
	},
}

func isRedisson(p peer) bool { return p.name == redissonPeer.name }

const redissonVersion = "4.8.0"

var agent = filepath.Join("..", "tests", "interop", "agent", "target")

func hasRedisson() bool {
	_, built := os.Stat(filepath.Join(agent, "built"))
	_, err := exec.LookPath("java")
	return built == nil && err == nil
}

// A jvm is the agent's process.
type jvm struct {
	cmd     *exec.Cmd
	in      io.WriteCloser
	lastID  atomic.Int64
	pending sync.Map      // request ID to chan jvmReply
	ended   chan struct{} // closed when no more replies can arrive
	readErr error         // set before ended is closed

	contended  bool // warmUpWaiting has run
	limited    bool // warmUpLimiter has run
	replicated bool // replicaClient is open
}

// redisson measures the pairs per second of that kind of lock.
func (b *bench) redisson(kind string, callers int) (float64, error) {
	if err := b.startJVM(); err != nil {
		return 0, err
	}
	return b.jvm.rate("bench", kind, callers, b.settings.Window)
}

// redissonDo measures the equivalent of Do on the run's server or on the cluster.
func (b *bench) redissonDo(addr string) (float64, error) {
	if addr == b.redis.Addr() {
		return b.redisson("do", doCallers)
	}
	if err := b.startJVM(); err != nil {
		return 0, err
	}
	if _, err := b.jvm.call(map[string]any{"op": "open", "client": "cluster", "defaults": true, "cluster": true, "addresses": redisURLs(addr)}); err != nil {
		return 0, err
	}
	rate, err := b.jvm.rate("cluster", "do", doCallers, b.settings.Window)
	_, closeErr := b.jvm.call(map[string]any{"op": "close", "client": "cluster"})
	return rate, errors.Join(err, closeErr)
}

// replicaClient names the JVM's client in master/replica mode. In single-server mode,
// Redisson does not wait for replicas.
const replicaClient = "replica"

// openRedissonWithReplica opens replicaClient unless it is open, and warms up its code.
func (b *bench) openRedissonWithReplica() error {
	if err := b.startJVM(); err != nil || b.jvm.replicated {
		return err
	}
	_, err := b.jvm.call(map[string]any{
		"op": "open", "client": replicaClient, "defaults": true,
		"addresses": redisURLs(b.primary.Addr()), "replicas": redisURLs(b.replica.Addr()),
	})
	if err != nil {
		return err
	}
	b.jvm.replicated = true
	_, err = b.jvm.pairs(replicaClient, "lock", 16, 10*b.settings.Window)
	return err
}

func redisURLs(addr string) (urls []string) {
	for node := range strings.SplitSeq(addr, ",") {
		urls = append(urls, "redis://"+node)
	}
	return urls
}

// A jvmFleet runs in the JVM.
type jvmFleet struct{ jvm *jvm }

func (b *bench) openJVMFleet(ctx context.Context, args FleetArgs) (fleet, error) {
	if err := b.startJVM(); err != nil {
		return nil, err
	}
	if !b.jvm.contended {
		b.jvm.contended = true
		if err := b.warmUpWaiting(ctx); err != nil {
			return nil, err
		}
	}
	return b.jvm.openFleet(args)
}

// warmUpWaiting has the JVM compile Redisson's code for waiting, which pairs never run.
func (b *bench) warmUpWaiting(ctx context.Context) error {
	f, err := b.jvm.openFleet(FleetArgs{Addr: b.redis.Addr(), Clients: 8, CallersEach: 2, Names: 4, Work: criticalSection})
	if err != nil {
		return err
	}
	started := f.start()
	time.Sleep(10 * b.settings.Window)
	_, stopped := f.stop()
	return errors.Join(started, stopped, flush(ctx, b.redis.Addr()))
}

func (j *jvm) openFleet(args FleetArgs) (fleet, error) {
	names := make([]string, args.Names)
	for i := range names {
		names[i] = contendedName(i)
	}
	_, err := j.call(map[string]any{
		"op": "openFleet", "addresses": redisURLs(args.Addr), "fleetSize": args.Clients, "permits": args.CallersEach,
		"names": names, "zipfExponent": zipfExponent, "millis": args.Work.Milliseconds(), "kind": args.Composite,
	})
	return jvmFleet{j}, err
}

func (f jvmFleet) start() error {
	_, err := f.jvm.call(map[string]any{"op": "startFleet"})
	return err
}

func (f jvmFleet) stop() (turns []Turn, _ error) {
	value, err := f.jvm.call(map[string]any{"op": "stopFleet"})
	if err == nil {
		err = json.Unmarshal(value, &turns)
	}
	return turns, err
}

// startJVM starts the JVM unless it is running, and warms up its compiler.
func (b *bench) startJVM() (err error) {
	if b.jvm != nil {
		return nil
	}
	j := &jvm{cmd: exec.Command("java", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
		"-Dorg.slf4j.simpleLogger.log.io.netty.util.HashedWheelTimer=off", // it warns about many clients
		"-cp", filepath.Join(agent, "agent.jar")+":"+filepath.Join(agent, "lib-"+redissonVersion, "*"), "holdfast.interop.Agent")}
	j.cmd.Stderr = b.progress
	out, err := j.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if j.in, err = j.cmd.StdinPipe(); err != nil {
		return err
	}
	if err := j.cmd.Start(); err != nil {
		return err
	}
	j.ended = make(chan struct{})
	go j.readReplies(out)
	b.jvm = j
	if _, err := j.call(map[string]any{"op": "open", "client": "bench", "defaults": true, "addresses": redisURLs(b.redis.Addr())}); err != nil {
		return err
	}
	_, err = j.pairs("bench", "lock", 16, 5*b.settings.Window)
	return err
}

// rate measures pairs per second, after a warm-up.
func (j *jvm) rate(client, kind string, callers int, window time.Duration) (float64, error) {
	if _, err := j.pairs(client, kind, callers, window/4); err != nil {
		return 0, err
	}
	n, err := j.pairs(client, kind, callers, window)
	return n / window.Seconds(), err
}

func (j *jvm) pairs(client, kind string, callers int, d time.Duration) (n float64, err error) {
	value, err := j.call(map[string]any{
		"op": "pairs", "client": client, "kind": kind, "names": []string{"pairs"}, "permits": callers,
		"millis": d.Milliseconds(), "waitMillis": doWait.Milliseconds(),
	})
	if err == nil {
		err = json.Unmarshal(value, &n)
	}
	return n, err
}

type jvmReply struct {
	ID             int64
	Value          json.RawMessage
	Error, Message string
}

// readReplies passes each reply to its caller, until the JVM exits.
func (j *jvm) readReplies(out io.Reader) {
	defer close(j.ended)
	for replies := json.NewDecoder(out); ; {
		var reply jvmReply
		if j.readErr = replies.Decode(&reply); j.readErr != nil {
			return
		}
		if caller, ok := j.pending.LoadAndDelete(reply.ID); ok {
			caller.(chan jvmReply) <- reply
		}
	}
}

// call sends a request and waits for its reply. It is safe for concurrent use.
func (j *jvm) call(request map[string]any) (json.RawMessage, error) {
	id, replied := j.lastID.Add(1), make(chan jvmReply, 1)
	j.pending.Store(id, replied)
	request["id"] = id
	// Encode makes one Write, and a file does not interleave concurrent writes.
	if err := json.NewEncoder(j.in).Encode(request); err != nil {
		return nil, err
	}
	var reply jvmReply
	select {
	case reply = <-replied:
	case <-j.ended:
		return nil, fmt.Errorf("the JVM has exited: %w", j.readErr)
	}
	if reply.Error != "" {
		return nil, fmt.Errorf("%s: %s", reply.Error, reply.Message)
	}
	return reply.Value, nil
}

// stop closes the JVM's input, which makes it exit, and waits for that.
func (j *jvm) stop() {
	_ = j.in.Close()
	_ = j.cmd.Wait()
	<-j.ended
}
