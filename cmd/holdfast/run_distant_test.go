//go:build unix

package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// distant returns an address of s at which every reply is delayed.
func distant(t *testing.T, s *redistest.Server, delay time.Duration) string {
	proxy := faultproxy.New(t, s.Addr(), 1)
	proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.DelayReply(delay) })
	return proxy.Addr()
}

func TestRunReleasesTheLockOnASlowMinority(t *testing.T) {
	t.Parallel()
	s, far := redistest.Start(t), redistest.Start(t)
	slow, open := faultproxy.New(t, far.Addr(), 1), make(chan struct{})
	r := &runner{options: &options{stderr: t.Output()}, kind: "rlock", lease: defaultLease}
	r.quorum = quorumFile(t, s.Addr()+"\n"+redistest.Start(t).Addr()+"\n"+slow.Addr())
	defer r.closeClients()
	hold, err := r.acquire(t.Context(), []string{"a"}, "job")
	if err != nil {
		t.Fatal(err)
	}
	// Until then, the slow server may be part of the majority that must confirm Unlock.
	redistest.Eventually(t, redistest.HangTimeout, "the hold has all three members", func() bool {
		return len(hold.(*group.Hold).LiveMembers()) == 3
	})
	slow.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.GateRequest(open) })
	if err := hold.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(2*minorityTimeout, func() { close(open) })
	r.closeClients()
	if far.Do(t.Context(), "EXISTS", "a").Val() != int64(0) {
		t.Error("got the lock on the slow server at exit, want it released")
	}
}

func TestAnyWaitAcquiresAFreeLockOnADistantServer(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"--wait 1ms", "--wait 900ms", "--wait 900ms --kind semaphore --permits 1"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			addr := distant(t, redistest.Start(t), 110*time.Millisecond)
			status, _, stderr := runCLI(t, addr, strings.Fields("run a "+flags+" -- true")...)
			want(t, "run", status, cli.ExitOK, stderr)
		})
	}
}

// Only the distant server has a password. Another server is busy, so run needs it.
func TestADistantMinorityGetsThePassword(t *testing.T) {
	t.Parallel()
	busy := redistest.Start(t)
	seedLock(t, busy, "a")
	file := quorumFile(t, busy.Addr()+"\n"+redistest.Start(t).Addr()+"\n"+distant(t, startProtected(t), 50*time.Millisecond))
	p := startWithAuth(t, awkwardPassword, "run", "a", "--quorum", file, "--wait", "10s", "--", "true")
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String())
}

func TestNoQuorumCountsOnlyTheServersThatFailed(t *testing.T) {
	t.Parallel()
	a, b, far := redistest.Start(t), redistest.Start(t), redistest.Start(t)
	file := quorumFile(t, a.Addr()+"\n"+b.Addr()+"\n"+distant(t, far, minorityTimeout))
	a.Kill()
	b.Kill()
	status, _, stderr := runCLI(t, far.Addr(), "run", "a", "--quorum", file, "--", "true")
	want(t, "run", status, cli.ExitUnavailable, stderr, "no quorum: 2 of 3 servers are unavailable")
}

func TestALockStaysBusyIfTheWaitEndsBeforeTheSecondReply(t *testing.T) {
	t.Parallel()
	r := &runner{wait: time.Hour, hasWait: true, probeTime: time.Hour}
	results, calls := []error{holdfast.ErrNotAcquired, holdfast.ErrUnavailable}, 0
	_, err := r.acquireWithin(t.Context(), r.wait, func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error) {
		calls++
		return nil, results[calls-1]
	})
	if calls != 2 || !errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("got %v after %d calls, want ErrNotAcquired after 2", err, calls)
	}
}
