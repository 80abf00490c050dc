package script

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestPrefixEndsBeforeAnIDOrTheLastSegment(t *testing.T) {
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

// A plain client is connected to a cluster node. The probe gets CROSSSLOT, and keys are
// then grouped by slot.
func TestProbeFindsACluster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := NewSender(redistest.StartClusterNode(t).Client(t), program)
		t.Cleanup(s.Close)
		s.Topology.AwaitProbe(t.Context(), nil, []string{"a", "b"})
		if !s.Topology.UsesSlots() || s.Topology.CanShareCall("a", "b") || !s.Topology.CanShareCall("{a}:1", "{a}:2") {
			t.Error("got no grouping by slot, want one")
		}
	})
}

// A flush deletes the marker between two reads. Finding a proxy is permanent, so this
// probe must be inconclusive, and the next one finds a single server.
func TestAFlushDuringAProbeIsNotTakenForAProxy(t *testing.T) {
	t.Parallel()
	for _, after := range []int{1, 2, 40, 75} {
		redistest.RunVirtual(t, fmt.Sprint("flush before read ", after), func(t *testing.T) {
			server := redistest.Start(t)
			rdb := server.Client(t)
			rdb.AddHook(flushAt(server, &after))
			s := NewSender(rdb, program)
			s.Topology.hooks.Store(pipelinesSafe)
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
func flushAt(server *redistest.Server, left *int) redis.Hook {
	return redistest.Hook{Pipeline: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
		for i, cmd := range cmds {
			if cmd.Name() == "eval" {
				if *left--; *left == 0 {
					server.Do(ctx, "FLUSHALL")
				}
			}
			_ = next(ctx, cmds[i:i+1])
		}
		return nil
	}}
}

// Callers wait for a probe for a quarter of their deadline, and until maxProbeWait after
// its start at most. Keys cannot share a call while the probe hangs. After abandonAfter,
// a new probe starts and succeeds.
func TestAHangingProbeDelaysCallersBrieflyAndIsReplaced(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy, _, rdb := startProxiedServer(t, func(o *redis.Options) { o.ReadTimeout = time.Minute })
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
			t.Error("after a second probe: got no evidence, want some")
		}
	})
}

// Five probes see 1000 different key prefixes in all, and exactly maxPrefixes samples
// remain.
func TestEvidenceKeepsAtMostMaxPrefixes(t *testing.T) {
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

// IsClusterClient depends only on the client's type. UsesSlots also holds for a client
// with its own slot map, whose servers are not a cluster. Only that client rules out
// RESTORE. A wrapped cluster client counts as neither a plain nor a cluster client.
func TestTheClientTypeDeterminesTheInitialFacts(t *testing.T) {
	t.Parallel()
	type wrapper struct{ redis.UniversalClient }
	type facts struct{ plain, clusterClient, ownSlotMap, usesSlots, allowsRestore bool }
	addrs := []string{redistest.Start(t).Addr()}
	plain := redis.NewClient(&redis.Options{Addr: addrs[0]})
	defer plain.Close()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs})
	defer cluster.Close()
	ownSlots := redis.NewClusterClient(&redis.ClusterOptions{
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return nil, nil },
	})
	defer ownSlots.Close()
	for _, c := range []struct {
		name string
		rdb  redis.UniversalClient
		want facts
	}{
		{"plain", plain, facts{plain: true, allowsRestore: true}},
		{"cluster", cluster, facts{clusterClient: true, usesSlots: true, allowsRestore: true}},
		{"own slot map", ownSlots, facts{ownSlotMap: true, usesSlots: true}},
		{"wrapped cluster", wrapper{cluster}, facts{allowsRestore: true}},
	} {
		top := newTopology(c.rdb)
		got := facts{top.IsPlainClient(), top.IsClusterClient(), top.HasOwnSlotMap(), top.UsesSlots(), top.allowsRestore()}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

// DetectMode uses the reply that the proxy probe got. The probe never uses an earlier
// reply, because the endpoint may have become a proxy since.
func TestDetectModeReusesTheProbesHello(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{2, 3} {
		redistest.RunVirtual(t, fmt.Sprint("RESP", protocol), func(t *testing.T) {
			proxy, _, rdb := startProxiedServer(t, func(o *redis.Options) { o.Protocol = protocol })
			var hellos atomic.Int64
			proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Name == "HELLO" && len(c.Args) == 0 { // not the handshake
					hellos.Add(1)
				}
				return faultproxy.Pass
			})
			top := newTopology(rdb)
			for probes := int64(1); probes <= 2; probes++ {
				if err := errors.Join(top.FindProxy("a"), top.DetectMode()); err != nil {
					t.Fatal(err)
				}
				if got := hellos.Load(); got != probes || top.Mode() != "standalone" {
					t.Errorf("got %d HELLOs and mode %q, want %d and standalone", got, top.Mode(), probes)
				}
			}
		})
	}
}

// Batching stops relying on a probe after expireAfter. Confirmation keeps its verified
// prefixes, and only another prefix needs a new probe.
func TestEvidenceExpiresButVerifiedRoutesDoNot(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		top, keys := newTopology(rdb), []string{"orders:1", "orders:2"}
		top.AwaitProbe(t.Context(), nil, keys)
		if err := top.verifyRoute(rdb, MarkerName, keys); err != nil {
			t.Fatal(err)
		}
		batch := []*Call{{ops: []Op{op(add, "orders:3"), op(add, "users:1")}}}
		for _, wantShared := range []bool{true, false} {
			if got := top.CanShareCall(keys[0], keys[1]); got != wantShared {
				t.Errorf("CanShareCall: got %v, want %v", got, wantShared)
			}
			if got, want := top.unverified(batch), []string{"users:1"}; !slices.Equal(got, want) {
				t.Errorf("unverified: got %q, want %q", got, want)
			}
			time.Sleep(expireAfter)
		}
	})
}
