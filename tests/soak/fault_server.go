package main

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// serverFaults affect a single server and lose no acknowledged write.
var serverFaults = []fault{
	{"kill -9", graceUnavailable, func(f *injector) (scope, error) {
		return scope{},
			f.deployment.single.Restart("--key-load-delay", "0")
	}},
	{"loading", graceUnavailable, func(f *injector) (scope, error) {
		return scope{},
			f.restartSlowly(600 * time.Millisecond)
	}},
	{"SIGSTOP", graceUnavailable, func(f *injector) (scope, error) {
		return scope{}, f.pauseServer(f.deployment.single, f.between(50*time.Millisecond, 900*time.Millisecond))
	}},
	{"SCRIPT FLUSH", graceShort, func(f *injector) (scope, error) { return scope{}, f.onMasters("SCRIPT", "FLUSH") }},
	{"CLIENT KILL normal", graceShort, func(f *injector) (scope, error) {
		return scope{}, f.onMasters("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
	}},
	{"CLIENT KILL pubsub", graceShort, func(f *injector) (scope, error) {
		return scope{},
			f.onMasters("CLIENT", "KILL", "TYPE", "pubsub")
	}},
	{"CLIENT PAUSE", graceUnavailable, func(f *injector) (scope, error) {
		d := f.between(50*time.Millisecond, 500*time.Millisecond)
		err := f.onMasters("CLIENT", "PAUSE", d.Milliseconds(), "ALL")
		f.sleep(d, d)
		return scope{}, err
	}},
	{"BUSY", graceUnavailable, func(f *injector) (scope, error) {
		return scope{}, f.runBusyScript(f.between(100*time.Millisecond, 400*time.Millisecond))
	}},
	{"OOM", graceUnavailable, func(f *injector) (scope, error) {
		return scope{}, f.changeTemporarily([]any{"CONFIG", "SET", "maxmemory", "0"},
			[]any{"CONFIG", "SET", "maxmemory", "1"})
	}},
	{"max clients", graceUnavailable, func(f *injector) (scope, error) {
		return scope{}, f.changeTemporarily([]any{"CONFIG", "SET", "maxclients", "10000"},
			[]any{"CONFIG", "SET", "maxclients", "3"}, []any{"CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"})
	}},
	{"ACL stripped", graceUnavailable, func(f *injector) (scope, error) {
		return scope{}, f.changeTemporarily([]any{"ACL", "SETUSER", user, "+@all"}, []any{"ACL", "SETUSER", user, "-@all"})
	}},
}

func (f *injector) pauseServer(node *redistest.Server, d time.Duration) error {
	if err := node.Pause(); err != nil {
		return err
	}
	f.sleep(d, d)
	return node.Resume()
}

// restartSlowly restarts the server so that it takes about d to read its append-only
// file.
func (f *injector) restartSlowly(d time.Duration) error {
	ctx, cancel := cleanupContext()
	defer cancel()
	info, err := adminDo(ctx, f.deployment.single, "INFO", "persistence").Text()
	if err != nil {
		return err
	}
	size := 0
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, "aof_current_size:"); ok {
			_, _ = fmt.Sscan(value, &size)
		}
	}
	// A delay of -n sleeps for one microsecond every n commands, which takes the kernel
	// about 60 µs. A command has about 45 bytes.
	each := max(1, int64(size/45)*60/d.Microseconds())
	return f.deployment.single.Restart("--key-load-delay", fmt.Sprint(-each))
}

// runBusyScript blocks the server with a script that runs for d.
func (f *injector) runBusyScript(d time.Duration) error {
	conn, err := net.Dial("tcp", f.deployment.single.Addr())
	if err != nil {
		return err
	}
	defer conn.Close()
	script := fmt.Sprintf("local t = redis.call('TIME') local stop = t[1] * 1000000 + t[2] + %d "+
		"repeat t = redis.call('TIME') until t[1] * 1000000 + t[2] > stop", d.Microseconds())
	if _, err := fmt.Fprintf(conn, "*3\r\n$4\r\nEVAL\r\n$%d\r\n%s\r\n$1\r\n0\r\n", len(script), script); err != nil {
		return err
	}
	f.sleep(d, d)
	_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	_, err = conn.Read(make([]byte, 16))
	return err
}
