package interop

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// A stressTarget is a lock that the workers can choose, with the names that it covers.
type stressTarget struct {
	Kind  string   `json:"kind"`
	Names []string `json:"names"`
}

// A stressStats counts the work of one worker; see Stats in Stress.java.
type stressStats struct {
	Sections   int      `json:"sections"`
	Refused    int      `json:"refused"`
	PerTarget  []int    `json:"perTarget"`
	Violations []string `json:"violations"`
}

const (
	stressWorkers = 8 // on each side
	stressWait    = 5 * time.Second
	stressLease   = 20 * time.Second
)

// stressTime is short by default. For a long run, use "scripts/interop.sh -run Stress
// -stress 60s".
var stressTime = flag.Duration("stress", 20*time.Second, "duration of the stress test")

// Java threads and goroutines acquire a few locks in random ways: blocking, with a
// timeout, with a fixed lease and reentrantly. A marker key detects a second holder, and
// an unsynchronized counter detects a lost update. Neither may occur, no call may fail,
// both sides must make progress, and every lock must be free at the end.
func TestMutualExclusionHoldsUnderStress(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			defer func() {
				results.add("all", "stress", "Go first", d, !t.Failed())
				results.add("all", "stress", "Java first", d, !t.Failed())
			}()
			stress(t, d)
		})
	}
}

// stressTargets returns a few locks of each kind. Different kinds share no name. The two
// MultiLocks overlap, but there is only one RedLock, because the majorities of
// overlapping RedLocks need not intersect.
func stressTargets() (targets []stressTarget) {
	for _, k := range kinds {
		if !k.isGroup() {
			targets = append(targets, stressTarget{k.id, []string{"stress " + k.id}})
			continue
		}
		for first := range 2 {
			if first > 0 && k.id == "red" {
				break
			}
			target := stressTarget{Kind: k.id}
			for i := range k.members {
				target.Names = append(target.Names, fmt.Sprintf("stress %s %d", k.id, first+i))
			}
			targets = append(targets, target)
		}
	}
	return targets
}

func stress(t *testing.T, d *deployment) {
	targets := stressTargets()
	goSide, javaSide := d.client(t, "Go", settings{}).(*goClient), d.client(t, "Java", settings{}).(*remoteClient)
	seed := time.Now().UnixNano()
	t.Logf("seed %d", seed)
	allStats := make([]stressStats, 2*stressWorkers)
	var workers sync.WaitGroup
	for i := range stressWorkers {
		workers.Go(func() {
			w := &stressWorker{t: t, admin: d.admin, client: goSide, name: fmt.Sprint("go ", i),
				random: rand.New(rand.NewPCG(uint64(seed), uint64(i)))}
			allStats[i] = w.run(targets)
		})
		workers.Go(func() { allStats[stressWorkers+i] = stressInJava(t, javaSide, targets, seed+int64(i)) })
	}
	workers.Wait()
	checkStress(t, d, targets, allStats)
}

// checkStress compares the workers' statistics with the counters in Redis.
func checkStress(t *testing.T, d *deployment, targets []stressTarget, allStats []stressStats) {
	t.Helper()
	want := map[string]int{}
	sides := [2]int{}
	for i, stats := range allStats {
		for _, violation := range stats.Violations {
			t.Error(violation)
		}
		if len(stats.PerTarget) != len(targets) {
			t.Fatalf("worker %d: got statistics for %d targets, want %d", i, len(stats.PerTarget), len(targets))
		}
		for j, target := range targets {
			sides[i/stressWorkers] += stats.PerTarget[j]
			for _, name := range target.Names {
				want[name] += stats.PerTarget[j]
			}
		}
	}
	for name, count := range want {
		got, err := d.admin.Get(t.Context(), "count:{"+name+"}").Int()
		if err != nil || got != count {
			t.Errorf("counter of %q: got %d, %v, want %d: an update was lost", name, got, err, count)
		}
		if n := d.admin.Exists(t.Context(), name).Val(); n != 0 {
			t.Errorf("key %q: got a lock, want none", name)
		}
	}
	for j, target := range targets {
		results.note("stress, %s, %v: %d sections in Go, %d in Java", d.name, target.Names, perTarget(allStats[:stressWorkers], j), perTarget(allStats[stressWorkers:], j))
	}
	if sides[0] == 0 || sides[1] == 0 {
		t.Errorf("got %d sections in Go and %d in Java, want progress on both sides", sides[0], sides[1])
	}
}

func perTarget(allStats []stressStats, j int) (sum int) {
	for _, stats := range allStats {
		sum += stats.PerTarget[j]
	}
	return sum
}

func stressInJava(t *testing.T, p *remoteClient, targets []stressTarget, seed int64) (stats stressStats) {
	got, err := p.agent.call(request{
		Op: "stress", Client: p.name, Worker: fmt.Sprintf("stress-%d", workerNumber.Add(1)),
		Millis: stressTime.Milliseconds(), Seed: seed, Targets: targets,
	})
	if err == nil {
		err = json.Unmarshal(got.Value, &stats)
	}
	if err != nil {
		t.Error(err)
	}
	return stats
}

// A stressWorker is one goroutine of the stress test. Stress.java is its counterpart.
type stressWorker struct {
	t      *testing.T
	admin  redis.UniversalClient
	client *goClient
	name   string
	random *rand.Rand
	stats  stressStats
}

func (w *stressWorker) run(targets []stressTarget) stressStats {
	w.stats.PerTarget = make([]int, len(targets))
	for end := time.Now().Add(*stressTime); time.Now().Before(end); {
		chosen := w.random.IntN(len(targets))
		w.runOnce(targets[chosen], &w.stats.PerTarget[chosen])
	}
	return w.stats
}

func (w *stressWorker) runOnce(target stressTarget, sections *int) {
	h := w.client.actor()
	lock := spec{target.Kind, target.Names}
	got := h.do(w.acquisition(lock))
	if !w.succeeded(lock, got.err) {
		return
	}
	if !got.ok {
		w.stats.Refused++
		return
	}
	reenter := w.random.IntN(4) == 0
	if reenter {
		w.succeeded(lock, h.do(call{op: "lock", lock: lock}).err)
	}
	for _, name := range target.Names {
		w.criticalSection(name)
	}
	w.stats.Sections++
	*sections++
	if reenter {
		w.succeeded(lock, h.do(call{op: "unlock", lock: lock}).err)
	}
	w.succeeded(lock, h.do(call{op: "unlock", lock: lock}).err)
}

func (w *stressWorker) acquisition(lock spec) call {
	switch w.random.IntN(4) {
	case 0:
		return call{op: "lock", lock: lock}
	case 1:
		return call{op: "tryLock", lock: lock, wait: stressWait}
	case 2:
		return call{op: "tryLock", lock: lock, wait: stressWait, lease: stressLease}
	default:
		return call{op: "tryLock", lock: lock}
	}
}

func (w *stressWorker) succeeded(lock spec, err error) bool {
	if err != nil {
		w.recordViolation("%v: %v", lock, err)
	}
	return err == nil
}

// criticalSection sets a marker key, increments a counter non-atomically and deletes the
// marker. It records a violation if the marker already exists.
func (w *stressWorker) criticalSection(name string) {
	ctx := context.Background()
	marker, counter := "inside:{"+name+"}", "count:{"+name+"}"
	alone, err := w.admin.SetNX(ctx, marker, w.name, 0).Result()
	if err != nil || !alone {
		w.recordViolation("%s: got marker %q, %v, want none when %s enters", name, w.admin.Get(ctx, marker).Val(), err, w.name)
	}
	count, _ := strconv.Atoi(cmp.Or(w.admin.Get(ctx, counter).Val(), "0"))
	if err := w.admin.Set(ctx, counter, count+1, 0).Err(); err != nil {
		w.recordViolation("%s: %v", counter, err)
	}
	w.admin.Del(ctx, marker)
}

func (w *stressWorker) recordViolation(format string, args ...any) {
	if len(w.stats.Violations) < 10 {
		w.stats.Violations = append(w.stats.Violations, fmt.Sprintf(format, args...))
	}
}
