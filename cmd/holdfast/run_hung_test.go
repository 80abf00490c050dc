//go:build unix

package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// startHanging returns the URL of a server that never replies to commands with this prefix.
// The URL disables the read timeout, so a run that waits for such a reply fails the test.
func startHanging(t *testing.T, prefix string) string {
	proxy := faultproxy.New(t, redistest.Start(t).Addr(), 1)
	proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if strings.HasPrefix(c.Name, prefix) {
			return faultproxy.DropRequest
		}
		return faultproxy.Pass
	})
	return "redis://" + proxy.Addr() + "?read_timeout=1h"
}

// The inner run checks for nesting. A run that waited for the hung server's client to
// close would log its unconfirmed operations. It must wait only if it has sent an acquire.
func TestRunDoesNotWaitForAHungMinority(t *testing.T) {
	t.Parallel()
	for name, prefix := range map[string]string{"from the start": "", "nesting check": "HEXISTS", "scripts": "EVAL"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			file := quorumFile(t, startHanging(t, prefix)+"\n"+s.Addr()+"\n"+redistest.Start(t).Addr())
			p := startShell(t, s, "$RUN a --quorum $QUORUM -- $RUN b --quorum $QUORUM -- true", "QUORUM="+file)
			want(t, "run", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String())
			if got := p.Stderr.String(); prefix != "EVAL" && strings.Contains(got, "unconfirmed") {
				t.Errorf("got %q, want no wait for unconfirmed operations", got)
			}
		})
	}
}

// The third server's probe is never answered. Another server is busy, so run needs it.
func TestAServerThatRunDidNotWaitForStillVotes(t *testing.T) {
	t.Parallel()
	busy, slow := redistest.Start(t), faultproxy.New(t, redistest.Start(t).Addr(), 1)
	seedLock(t, busy, "a")
	slow.OnNext("PING", faultproxy.DropRequest)
	file := quorumFile(t, busy.Addr()+"\n"+redistest.Start(t).Addr()+"\n"+slow.Addr())
	status, _, stderr := runCLI(t, busy.Addr(), "run", "a", "--quorum", file, "--", "true")
	want(t, "run", status, cli.ExitOK, stderr)
}

// A probe that reached its own timeout would report "no reply" instead.
func TestConnectingCancelsTheProbeOfAHungMinority(t *testing.T) {
	t.Parallel()
	up, down := redistest.Start(t), redistest.Start(t)
	down.Kill()
	for _, majority := range []*redistest.Server{up, down} {
		r := &runner{options: &options{}}
		errs := r.connectAll(t.Context(), []string{startHanging(t, ""), majority.Addr(), majority.Addr() + "/1"})
		r.closeClients()
		if !errors.Is(errs[0], context.Canceled) {
			t.Errorf("got %v, want the first to be canceled", errs)
		}
	}
}

// Without its probe, the slow cluster would get a client for a single server.
func TestConnectingWaitsForASlowMinorityOfDetectedClusters(t *testing.T) {
	t.Parallel()
	node := redistest.StartClusterNode(t)
	slow := faultproxy.New(t, node.Addr(), 1)
	slow.OnNext("INFO", faultproxy.DelayReply(2*minorityTimeout))
	r := &runner{options: &options{}}
	defer r.closeClients()
	if err := errors.Join(r.connectAll(t.Context(), []string{slow.Addr(), node.Addr(), node.Addr()})...); err != nil {
		t.Errorf("got %v, want three connections", err)
	}
}

func TestWaitLimitsTheReadsBeforeTheAcquire(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ prefix, script string }{
		"nesting":   {"HEXISTS", "$RUN a -- $RUN b"},
		"limiter":   {"EVAL", "$RUN {a}:value"},
		"semaphore": {"GET", "$RUN a --kind semaphore --permits 1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startShell(t, redistest.Start(t), c.script+` --redis "$HUNG" --wait 500ms -- true`, "HUNG="+startHanging(t, c.prefix))
			want(t, "run", p.Status(redistest.HangTimeout), cli.ExitUnavailable, p.Stderr.String(), "no reply")
		})
	}
}

func TestASingleAttemptWithoutAReplyIsUnavailable(t *testing.T) {
	t.Parallel()
	status, _, stderr := runCLI(t, startHanging(t, "EVAL"), "run", "a", "--kind", "fair", "--wait", "1ms", "--", "true")
	want(t, "run", status, cli.ExitUnavailable, stderr)
}

func TestConnectingCountsTowardsTheWait(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		wait, connect, took, left time.Duration
		fails                     bool
	}{
		{wait: 1000 * ms, connect: 300 * ms, took: 300 * ms, left: 700 * ms},
		{wait: 1000 * ms, connect: 4000 * ms, took: 1000 * ms, fails: true},
		{wait: ms, connect: 300 * ms, took: 300 * ms},
		{wait: ms, connect: 4000 * ms, took: 500 * ms, fails: true},
		{wait: 0, connect: 4000 * ms, took: 4000 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			left, err := (&runner{wait: c.wait}).awaitRedis(t.Context(), func(ctx context.Context) error {
				select {
				case <-time.After(c.connect):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			if took := time.Since(began); took != c.took || left != c.left || (err != nil) != c.fails {
				t.Errorf("wait %v, connecting takes %v: got %v after %v with %v left, want failure %v after %v with %v left",
					c.wait, c.connect, err, took, left, c.fails, c.took, c.left)
			}
		})
	}
}
