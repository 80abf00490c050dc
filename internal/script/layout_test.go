package script

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestPrefix(t *testing.T) {
	for key, want := range map[string]string{
		"":                   "",
		"orders":             "",
		"orders42":           "",
		"lock:orders:42":     "lock:orders:",
		"lock:user:42:email": "lock:user:",
		"lock:alice":         "lock:",
		"v1:orders:1":        "v1:orders:",
		"prod:db2:a":         "prod:db2:",
		"7:orders:1":         "7:orders:",
		"lock:a3f1b2c4-aa":   "lock:",
		"job_a-7":            "job_a-",
		"{shop}/cart":        "{shop}/",
	} {
		if got := prefix(key); got != want {
			t.Errorf("prefix(%q): got %q, want %q", key, got, want)
		}
	}
}

func TestProbeFindsACluster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := NewSender(redistest.StartClusterNode(t).Client(t), program)
		t.Cleanup(s.Close)
		s.Topology.AwaitProbe(t.Context(), nil, []string{"a", "b"})
		if !s.Topology.UsesSlots() || s.Topology.CanShareCall("a", "b") || !s.Topology.CanShareCall("{a}:1", "{a}:2") {
			t.Error("got no grouping by slot")
		}
	})
}

// A flush between two reads must not be mistaken for a proxy, which is permanent.
func TestProbeLosesItsMarker(t *testing.T) {
	t.Parallel()
	for _, after := range []int{1, 2, 40, 75} { // commands of the probe
		redistest.RunVirtual(t, "", func(t *testing.T) {
			server := redistest.Start(t)
			rdb := server.Client(t)
			rdb.AddHook(flushAt{server, &after})
			s := NewSender(rdb, program)
			s.Topology.pipelines.Store(pipelinesSafe)
			t.Cleanup(s.Close)
			for _, want := range []bool{false, true} {
				s.Topology.AwaitProbe(t.Context(), nil, []string{"a", "b"})
				if got := s.Topology.CanShareCall("a", "b"); got != want {
					t.Errorf("CanShareCall: got %v, want %v", got, want)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// flushAt sends pipelines one command at a time, and flushes the server once.
type flushAt struct {
	server *redistest.Server
	left   *int
}

func (flushAt) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (flushAt) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (f flushAt) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for i, cmd := range cmds {
			if cmd.Name() == "eval" {
				if *f.left--; *f.left == 0 {
					f.server.Do(ctx, "FLUSHALL")
				}
			}
			_ = next(ctx, cmds[i:i+1])
		}
		return nil
	}
}

func TestAHangingProbeDelaysCallersBrieflyAndIsReplaced(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy, _, rdb := spoiled(t, func(o *redis.Options) { o.ReadTimeout = time.Minute })
		s := NewSender(rdb, program)
		t.Cleanup(s.Close)
		proxy.OnNew("EVAL", faultproxy.DropReply)
		short, cancel := context.WithTimeout(t.Context(), 40*time.Millisecond)
		defer cancel()
		for _, c := range []struct {
			ctx  context.Context
			want time.Duration
		}{{short, 10 * time.Millisecond}, {t.Context(), 90 * time.Millisecond}, {t.Context(), 0}} {
			start := time.Now()
			s.Topology.AwaitProbe(c.ctx, nil, []string{"a", "b"})
			if got := time.Since(start); got != c.want || s.Topology.CanShareCall("a", "b") {
				t.Errorf("got a delay of %v, want %v and no evidence", got, c.want)
			}
		}
		time.Sleep(abandonAfter)
		if s.Topology.AwaitProbe(t.Context(), nil, []string{"a", "b"}); !s.Topology.CanShareCall("a", "b") {
			t.Error("got no evidence from a second probe")
		}
	})
}

func TestAPipelineLoadsTheProgramOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		s := NewSender(rdb, program)
		s.Configure(t.Context(), Options{NoBatching: true})
		s.Topology.pipelines.Store(pipelinesSafe)
		t.Cleanup(s.Close)
		for _, a := range answers(t, s.Start(op(add, "a", ""), op(add, "b", ""), op(add, "c", ""))) {
			if v, err := a.Ints(1); err != nil || v[0] != 1 {
				t.Errorf("got %v, %v, want one execution", v, err)
			}
		}
		if stats := rdb.Info(t.Context(), "commandstats").Val(); !strings.Contains(stats, "cmdstat_eval:calls=1,") {
			t.Errorf("got %q, want one EVAL", stats)
		}
	})
}

func TestEvidenceIsBounded(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := NewSender(redistest.Start(t).Client(t), program)
		t.Cleanup(s.Close)
		for round := range 5 {
			var keys []string
			for i := range 200 {
				keys = append(keys, strings.Repeat(":", 200*round+i))
			}
			s.Topology.AwaitProbe(t.Context(), nil, keys)
			time.Sleep(refreshAfter)
		}
		if got := len(s.Topology.evidence.Load().samples); got != maxPrefixes {
			t.Errorf("got %d samples, want %d", got, maxPrefixes)
		}
	})
}

func TestTheCheckOfPipelinesDoesNotShortenTheTrustWindow(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy, _, rdb := spoiled(t)
		s := NewSender(rdb, program)
		t.Cleanup(s.Close)
		const delay = 40 * time.Millisecond
		proxy.OnNew("EVAL", faultproxy.DelayReply(delay))
		start, call := time.Now(), s.Start(op(add, "a", ""), op(add, "b", ""))
		answers(t, call)
		if got := call.Sent.Sub(start); got < delay {
			t.Errorf("got Sent %v after the start, want at least %v", got, delay)
		}
	})
}
