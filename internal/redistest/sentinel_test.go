package redistest

import (
	"strings"
	"testing"
	"time"
)

// After the master is killed, WaitNewMaster returns its replica, and the writes of an
// existing client reach that node.
func TestSentinelReplacesADeadMaster(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := StartSentinel(t, 1)
	client := s.Client(t)
	if err := client.Set(ctx, "k", "v", 0).Err(); err != nil {
		t.Fatal(err)
	}
	old := s.Master()
	if old != s.Nodes[0] {
		t.Fatalf("master: got %v, want the first node", old)
	}
	old.Kill()
	if got := s.WaitNewMaster(t, old); got != s.Nodes[1] {
		t.Errorf("new master: got %s, want %s", got.Addr(), s.Nodes[1].Addr())
	}
	Eventually(t, 10*time.Second, "a client writes to the new master", func() bool {
		return client.Set(ctx, "k", "w", 0).Err() == nil
	})
	if got, err := s.Nodes[1].Do(ctx, "GET", "k").Text(); err != nil || got != "w" {
		t.Errorf("key on the new master: got %q, %v, want w", got, err)
	}
}

// Failover returns another node as the master, and the old master becomes a replica.
func TestSentinelFailsOverOnDemand(t *testing.T) {
	t.Parallel()
	s := StartSentinel(t, 2)
	old := s.Master()
	if got := s.Failover(t); got == old {
		t.Errorf("new master: got the old one, %s, want another", got.Addr())
	}
	Eventually(t, demotionTimeout, "the old master has become a replica", func() bool {
		return s.Healthy() == nil && !old.isMaster(t.Context())
	})
}

// A stall of more than 2 s puts a sentinel in TILT mode, which by default lasts 30 s. The
// fixture shortens it, so that a failover completes sooner.
func TestSentinelFailsOverAfterAStall(t *testing.T) {
	Long(t)
	t.Parallel()
	NeedRedis(t, 7, 0, "a sentinel's tilt cannot be shortened")
	const tilt = 30 * time.Second
	s := StartSentinel(t, 1)
	for _, sentinel := range s.Sentinels {
		if err := sentinel.Pause(); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(2500 * time.Millisecond) // the stall
	resumed := time.Now()
	for _, sentinel := range s.Sentinels {
		if err := sentinel.Resume(); err != nil {
			t.Fatal(err)
		}
		Eventually(t, startTimeout, "the sentinel logs that it is in TILT mode", func() bool {
			return strings.Contains(sentinel.logTail(), "+tilt")
		})
	}
	old := s.Nodes[0]
	old.Kill()
	s.WaitNewMaster(t, old)
	if took := time.Since(resumed); took >= tilt {
		t.Errorf("new master after a stall: got it after %v, want it before %v", took.Round(time.Millisecond), tilt)
	}
}
