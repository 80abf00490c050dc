// Package upgrade runs this version of the library beside older ones, as during a rolling upgrade.
package upgrade

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// versions are the older commits that the current code must run alongside.
var versions = []struct {
	commit string
	files  []string // the worker's source files that compile against it
	tests  []scenario
}{
	{"2a15b28", []string{"main.go"}, format1},
	{"8679c40", []string{"main.go", "others.go"}, format2},
	{"03cc1ee", []string{"main.go", "others.go"}, slices.Concat(format1, format2)},
	{"6953d00", []string{"main.go", "others.go"}, slices.Concat(format1, format2, format3)},
}

type scenario struct {
	name string
	run  func(s *scene)
}

// format1 covers the lock types of the first version.
var format1 = []scenario{
	{"exclude and wake", excludeAndWake},
	{"a queue", queue},
	{"several locks", severalLocks},
	{"force-unlock", forceUnlock},
	{"a killed holder", killedHolder},
	{"contention", func(s *scene) { contention(s, "plain", 1) }},
}

// format2 covers the types that were added later.
var format2 = []scenario{
	{"fencing tokens", fencingTokens},
	{"readers and writers", readersAndWriters},
	{"a downgrade", downgrade},
	{"a semaphore", func(s *scene) { permits(s, "semaphore") }},
	{"permits with ids", func(s *scene) { permits(s, "permits") }},
	{"a latch", countDown},
	{"contending writers", func(s *scene) { contention(s, "write", 1) }},
	{"contention for permits", func(s *scene) { contention(s, "semaphore", 2) }},
}

func TestMain(m *testing.M) {
	redistest.AtOnce(8) // the scenarios mostly wait for leases to expire
	m.Run()
}

// Holds, waiters and queues of two versions exclude, wake and follow each other on one server.
func TestUpgrade(t *testing.T) {
	redistest.Long(t)
	server, now := redistest.Start(t), build(t, "worker")
	for _, v := range versions {
		programs := [2]string{buildOld(t, v.commit, v.files), now}
		for i, first := range []string{"comes first", "comes second"} {
			for _, test := range v.tests {
				t.Run(v.commit+" "+first+"/"+test.name, func(t *testing.T) {
					t.Parallel()
					s := &scene{T: t, server: server, current: now, name: strings.NewReplacer(" ", "_", "/", "_").Replace(t.Name())}
					s.a, s.b = start(t, programs[i], server.Addr()), start(t, programs[1-i], server.Addr())
					test.run(s)
				})
			}
		}
	}
}

// A scene is a lock that a takes first, and b wants.
type scene struct {
	*testing.T
	server  *redistest.Server
	current string // the worker program of the current version
	name    string
	a, b    *worker
}

func excludeAndWake(s *scene) {
	s.a.does("1 lock plain "+s.name, "held")
	s.b.does("1 try plain "+s.name, "not acquired")
	s.b.tell("2 lock plain " + s.name)
	s.eventually("b listens", "PUBSUB", "NUMSUB", "redisson_lock__channel:{"+s.name+"}")
	s.a.does("1 unlock", "unlocked")
	s.b.hears("2", "held")
	s.a.does("3 try plain "+s.name, "not acquired")
	s.b.does("2 unlock", "unlocked")
	s.a.does("4 try plain "+s.name, "held")
}

func queue(s *scene) {
	s.a.does("0 lock fair "+s.name, "held")
	turns := []*worker{s.b, s.a, s.b, s.a}
	for i, w := range turns {
		w.tell(fmt.Sprintf("%d lock fair %s", i+1, s.name))
		s.eventually("it stands in the queue", "LINDEX", "redisson_lock_queue:{"+s.name+"}", i)
	}
	before, id := s.a, "0"
	for i, w := range turns {
		before.does(id+" unlock", "unlocked")
		before, id = w, fmt.Sprint(i+1)
		w.hears(id, "held")
		if next := i + 2; next <= len(turns) && turns[i+1].said(fmt.Sprint(next), "held") {
			s.Errorf("%d has the lock before its turn", next)
		}
	}
}

func severalLocks(s *scene) {
	other := s.name + ":other"
	s.a.does("1 lock multi "+s.name+" "+other, "held")
	s.b.does("1 try plain "+other, "not acquired")
	s.b.does("2 try multi "+other+" "+s.name+":third", "not acquired")
	s.b.tell("3 lock multi " + other + " " + s.name)
	s.eventually("b listens", "PUBSUB", "NUMSUB", "redisson_lock__channel:{"+s.name+"}")
	s.a.does("1 unlock", "unlocked")
	s.b.hears("3", "held")
	s.a.does("2 try plain "+s.name, "not acquired")
}

func forceUnlock(s *scene) {
	s.a.does("1 lock plain "+s.name, "held")
	s.b.does("1 force plain "+s.name, "freed")
	s.a.hears("1", "ended") // told by its next renewal
	s.b.does("2 try plain "+s.name, "held")
}

func killedHolder(s *scene) {
	s.a.does("1 lock plain "+s.name, "held")
	s.b.tell("1 lock plain " + s.name)
	if err := s.a.process.Process.Kill(); err != nil {
		s.Fatal(err)
	}
	s.b.hears("1", "held") // at the end of the lease
}

// readersAndWriters has a writer wait for readers of both versions, and then a reader for the writer.
func readersAndWriters(s *scene) {
	s.a.does("1 lock read "+s.name, "held")
	s.b.does("1 lock read "+s.name, "held")
	s.a.does("2 try write "+s.name, "not acquired")
	s.b.tell("3 lock write " + s.name)
	s.eventually("b listens", "PUBSUB", "NUMSUB", "redisson_rwlock:{"+s.name+"}")
	s.b.does("1 unlock", "unlocked")
	s.a.does("1 unlock", "unlocked")
	s.b.hears("3", "held")
	s.a.tell("4 lock read " + s.name)
	s.eventually("a listens", "PUBSUB", "NUMSUB", "redisson_rwlock:{"+s.name+"}")
	s.b.does("3 unlock", "unlocked")
	s.a.hears("4", "held")
}

// downgrade checks that a downgraded writer keeps its read hold when a reader of the other
// version joins and leaves.
func downgrade(s *scene) {
	s.a.does("1 lock downgrade "+s.name, "held")
	s.b.does("1 try read "+s.name, "held")
	s.b.does("1 unlock", "unlocked")
	s.b.does("2 try write "+s.name, "not acquired")
	s.a.does("1 unlock", "unlocked")
	s.b.does("3 try write "+s.name, "held")
}

// fencingTokens checks that each version continues from the other's last token.
func fencingTokens(s *scene) {
	const seed int64 = 9e15 // ahead of the clock, so that tokens are consecutive
	if err := s.server.Do(s.Context(), "SET", "redisson_lock_token:{"+s.name+"}", seed).Err(); err != nil {
		s.Fatal(err)
	}
	s.a.does("1 lock fenced "+s.name, "held")
	s.a.hears("token", fmt.Sprint(seed+1))
	s.b.does("1 try fenced "+s.name, "not acquired")
	s.a.does("1 unlock", "unlocked")
	s.b.does("2 lock fenced "+s.name, "held")
	s.b.hears("token", fmt.Sprint(seed+2))
}

// permits has one of two permits taken by each version. The next one that is free is given back, the one after that is a dead process's.
func permits(s *scene, kind string) {
	s.a.does("1 lock "+kind+" "+s.name, "held")
	s.b.does("1 lock "+kind+" "+s.name, "held")
	s.a.does("2 try "+kind+" "+s.name, "not acquired")
	s.b.tell("3 lock " + kind + " " + s.name)
	s.eventually("b listens", "PUBSUB", "NUMSUB", "redisson_sc:{"+s.name+"}")
	s.b.does("1 unlock", "unlocked")
	s.b.hears("3", "held")
	s.b.tell("4 lock " + kind + " " + s.name)
	if err := s.a.process.Process.Kill(); err != nil {
		s.Fatal(err)
	}
	s.b.hears("4", "held")
}

// countDown has one version wait for both.
func countDown(s *scene) {
	s.a.does("1 lock count-of-2 "+s.name, "done")
	s.b.tell("2 lock countdown-end " + s.name)
	s.eventually("b listens", "PUBSUB", "NUMSUB", "redisson_countdownlatch__channel__{"+s.name+"}")
	s.b.does("3 lock countdown "+s.name, "done")
	s.a.does("4 lock countdown "+s.name, "done")
	s.b.hears("2", "done")
}

// contention has one client of a's version contend with three of b's, until each has had
// enough turns. Versions before format 3 do not use the advisory queue.
func contention(s *scene, kind string, maxHolders int) {
	const enough = 20
	workers := []*worker{s.a, s.b, s.another(s.b), s.another(s.b)}
	for i, w := range workers {
		w.tell(fmt.Sprintf("%d contend %s %s", i, kind, s.name))
	}
	turns := make([]int, len(workers))
	allHave := func(n int) func() bool {
		return func() bool {
			for i, w := range workers {
				if w.said(fmt.Sprint(i), "failed") {
					s.Fatalf("worker %d: got an error, want none", i)
				}
				turns[i], _ = s.server.Do(s.Context(), "HGET", s.name+":turns", i).Int()
			}
			return slices.Min(turns) >= n
		}
	}
	// Turns that a worker takes before the others have started do not count.
	redistest.Eventually(s.T, redistest.HangTimeout, "every worker has had a turn", allHave(1))
	if err := s.server.Do(s.Context(), "DEL", s.name+":turns").Err(); err != nil {
		s.Fatal(err)
	}
	defer func() { s.Logf("turns of a and of each b: %v", turns) }()
	redistest.Eventually(s.T, redistest.HangTimeout, "every worker has had its turns", allHave(enough))
	together, err := s.server.Do(s.Context(), "SMEMBERS", s.name+":together").Int64Slice()
	if err != nil || slices.Max(together) > int64(maxHolders) {
		s.Errorf("concurrent holders: got %v, %v, want at most %d", together, err, maxHolders)
	}
}

// another starts another worker of the same version as w.
func (s *scene) another(w *worker) *worker { return start(s.T, w.process.Path, s.server.Addr()) }

// eventually waits until a question has an answer that is not nothing.
func (s *scene) eventually(what string, question ...any) {
	s.Helper()
	redistest.Eventually(s.T, 10*time.Second, what, func() bool {
		answer := s.server.Do(s.Context(), question...).Val()
		if all, several := answer.([]any); several {
			answer = all[1]
		}
		return answer != nil && answer != int64(0)
	})
}

// A worker is a process of one version.
type worker struct {
	t       *testing.T
	process *exec.Cmd
	in      io.Writer

	mu    sync.Mutex
	lines []string
}

func start(t *testing.T, program, addr string) *worker {
	w := &worker{t: t, process: exec.Command(program, addr)}
	in, err := w.process.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := w.process.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	w.in, w.process.Stderr = in, os.Stderr
	if err := w.process.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { // ends with the process
		defer close(ended)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			w.mu.Lock()
			w.lines = append(w.lines, lines.Text())
			w.mu.Unlock()
		}
	}()
	t.Cleanup(func() {
		_ = w.process.Process.Kill()
		<-ended
		_ = w.process.Wait()
	})
	return w
}

func (w *worker) tell(line string) {
	w.t.Helper()
	if _, err := fmt.Fprintln(w.in, line); err != nil {
		w.t.Fatal(err)
	}
}

// does tells a worker to do something, and awaits what comes of it.
func (w *worker) does(line, want string) {
	w.t.Helper()
	w.tell(line)
	w.hears(strings.Fields(line)[0], want)
}

// hears awaits an answer that has these words. A waiter that misses its message asks again after 5 seconds.
func (w *worker) hears(id, want string) {
	w.t.Helper()
	redistest.Eventually(w.t, redistest.HangTimeout, id+": "+want, func() bool { return w.said(id, want) })
}

func (w *worker) said(id, want string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, line := range w.lines {
		if strings.HasPrefix(line, id+" ") && strings.Contains(line, want) {
			return true
		}
	}
	return false
}

func run(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
}

// build compiles the worker in dir.
func build(t *testing.T, dir string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "worker")
	run(t, dir, "go", "build", "-ldflags=-s -w", "-o", program, ".")
	return program
}

// buildOld compiles the worker against an older commit of the library. It uses the
// current dependencies, which are already downloaded and compiled.
func buildOld(t *testing.T, commit string, files []string) string {
	t.Helper()
	library, worker := t.TempDir(), t.TempDir()
	archive := filepath.Join(library, "old.tar")
	if out, err := exec.Command("git", "-C", "../..", "archive", "-o", archive, commit).CombinedOutput(); err != nil {
		t.Logf("git archive: %s", out)
		redistest.SkipMissing(t, "the full git history (git fetch --unshallow)")
	}
	run(t, library, "tar", "-xf", archive)
	run(t, "../..", "cp", "go.mod", library)
	run(t, "../../cmd/holdfast", "cp", "go.mod", "go.sum", worker)
	run(t, "worker", "cp", append(files, worker)...)
	run(t, worker, "go", "mod", "edit", "-module", "worker", "-replace", "github.com/holdfast-go/holdfast="+library)
	return build(t, worker)
}
