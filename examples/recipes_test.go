package examples_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// recipes maps each multi-process example to its test.
var recipes = map[string]func(r *recipe){
	"leader":        testLeader,
	"cron":          testCron,
	"shutdown":      testShutdown,
	"http-handler":  testHTTPHandler,
	"migration":     testMigration,
	"lock-transfer": testLockTransfer,
	"rate-limit":    testRateLimit,
}

// Each recipe runs in several processes, which are killed or stopped along the way. The
// function of each subtest describes its scenario.
func TestRecipesWorkAcrossProcesses(t *testing.T) {
	redistest.Long(t)
	bin := t.TempDir()
	if out, err := exec.Command("go", "build", "-o", bin, "./...").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	for name, test := range recipes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(&recipe{t, filepath.Join(bin, name), redistest.Start(t)})
		})
	}
}

// timeout is generous so that the tests pass on a busy machine.
const timeout = 20 * time.Second

// A recipe is run by several processes on one server.
type recipe struct {
	*testing.T
	path  string
	redis *redistest.Server
}

// A process is a running example and its log output so far.
type process struct {
	r     *recipe
	cmd   *exec.Cmd
	ended chan struct{}

	mu    sync.Mutex
	lines []string
}

func (r *recipe) start(args ...string) *process {
	r.Helper()
	p := &process{r: r, cmd: exec.Command(r.path, args...), ended: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), "REDIS_URL=redis://"+r.redis.Addr(), "ADDR=127.0.0.1:0")
	stderr, err := p.cmd.StderrPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		r.Fatal(err)
	}
	go func() { // ends with the process
		defer close(p.ended)
		for text := bufio.NewScanner(stderr); text.Scan(); {
			p.mu.Lock()
			p.lines = append(p.lines, text.Text())
			p.mu.Unlock()
		}
		_ = p.cmd.Wait()
	}()
	r.Cleanup(p.kill)
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.ended
}

// stop sends SIGTERM and waits for the process to exit.
func (p *process) stop() {
	p.r.Helper()
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.ended:
	case <-time.After(timeout):
		p.r.Fatalf("still running after SIGTERM:\n%s", p)
	}
}

func (p *process) String() string { return strings.Join(p.logged(""), "\n") }

// logged returns the log lines that contain substr.
func (p *process) logged(substr string) (lines []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.lines), func(line string) bool { return !strings.Contains(line, substr) })
}

// awaitLog waits until the process logs substr.
func (p *process) awaitLog(substr string) {
	p.r.Helper()
	redistest.Eventually(p.r.T, timeout, "the process logs "+substr, func() bool { return len(p.logged(substr)) > 0 })
}

// first waits until one of the processes logs substr, and returns that process.
func (r *recipe) first(substr string, all ...*process) *process {
	r.Helper()
	found := -1
	redistest.Eventually(r.T, timeout, "a process logs "+substr, func() bool {
		found = slices.IndexFunc(all, func(p *process) bool { return len(p.logged(substr)) > 0 })
		return found >= 0
	})
	return all[found]
}

// address waits until the process listens, and returns its address.
func (p *process) address() string {
	p.r.Helper()
	p.awaitLog("listening on ")
	_, address, _ := strings.Cut(p.logged("listening on ")[0], "listening on ")
	return address
}

// Every process responds through the leader: at first, after the leader is killed, and
// after the next one shuts down. Each request is sent once, after the process has logged
// the new leader.
func testLeader(r *recipe) {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	all := []*process{r.start(), r.start(), r.start()}
	for _, end := range []func(*process){(*process).kill, (*process).stop, (*process).stop} {
		leader := r.first("elected leader", all...)
		for _, p := range all {
			p.awaitLog(fmt.Sprintf("the leader is %q", leader.address()))
			resp, err := client.Get("http://" + p.address())
			if err != nil {
				r.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if want := "served by " + leader.address() + "\n"; err != nil || string(body) != want {
				r.Fatalf("got %s, %q, %v, want %q from\n%s", resp.Status, body, err, want, p)
			}
		}
		end(leader)
		if leader.cmd.ProcessState.ExitCode() > 0 {
			r.Errorf("got %v, want a clean exit:\n%s", leader.cmd.ProcessState, leader)
		}
		all = slices.DeleteFunc(all, func(p *process) bool { return p == leader })
	}
	if n, err := r.redis.Do(r.Context(), "EXISTS", "lock:example:leader").Int(); n != 0 || err != nil {
		r.Errorf("got %d locks (%v) after the last shutdown, want none", n, err)
	}
}

// Each scheduled run happens once, although three processes compete and some are killed.
func testCron(r *recipe) {
	all := []*process{r.start(), r.start(), r.start()}
	jobs := func() map[string]int {
		runs := map[string]int{}
		for _, p := range all {
			for _, line := range p.logged("running the job for ") {
				_, job, _ := strings.Cut(line, "running the job for ")
				runs[job]++
			}
		}
		return runs
	}
	for _, n := range []int{2, 6} {
		redistest.Eventually(r.T, timeout, fmt.Sprint(n, " runs"), func() bool { return len(jobs()) >= n })
		all[n%3].kill()
	}
	for job, runs := range jobs() {
		if runs != 1 {
			r.Errorf("the job of %s was run %d times, want once", job, runs)
		}
	}
}

// After SIGTERM, a waiter exits without the lock, and a holder finishes its work.
func testShutdown(r *recipe) {
	// The test holds the lock itself, because the work may end before a waiter has started.
	if err := r.redis.Do(r.Context(), "HSET", "lock:example:shutdown", "test:1000000000000001", 1).Err(); err != nil {
		r.Fatal(err)
	}
	waiter := r.start()
	redistest.Eventually(r.T, timeout, "the waiter subscribes", func() bool {
		n, err := r.redis.Do(r.Context(), "PUBSUB", "NUMSUB", "redisson_lock__channel:{lock:example:shutdown}").Slice()
		return err == nil && len(n) == 2 && n[1] == int64(1)
	})
	waiter.stop()
	if err := r.redis.Do(r.Context(), "DEL", "lock:example:shutdown").Err(); err != nil {
		r.Fatal(err)
	}
	holder := r.start()
	holder.awaitLog("page 1 of 10")
	holder.stop()
	if len(holder.logged("page 10 of 10")) != 1 || len(holder.logged("holdfast")) > 0 {
		r.Errorf("got\n%s\nwant all pages, and no error", holder)
	}
	if len(waiter.logged("page")) > 0 || len(waiter.logged("context canceled")) != 1 {
		r.Errorf("got\n%s\nwant a waiter that was canceled", waiter)
	}
	if keys := r.redis.LockKeys(r, "*"); len(keys) > 0 {
		r.Errorf("got keys %q at the end, want none", keys)
	}
}

// A concurrent payment gets 409, a payment succeeds once a killed server's lease has
// expired, and a request gets 503 while Redis is down.
func testHTTPHandler(r *recipe) {
	servers := []*process{r.start(), r.start()}
	pay := func(server int) (status int, retryAfter string) {
		resp, err := http.Post("http://"+servers[server].address()+"/orders/42/pay", "", nil)
		if err != nil {
			return 0, ""
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.StatusCode, resp.Header.Get("Retry-After")
	}
	defer http.DefaultClient.CloseIdleConnections()
	returned := make(chan struct{})
	go func() { // ends with the server
		defer close(returned)
		pay(0)
	}()
	redistest.Eventually(r.T, timeout, "the order is locked", func() bool {
		n, err := r.redis.Do(r.Context(), "EXISTS", "lock:example:order:42").Int()
		return n == 1 && err == nil
	})
	if status, after := pay(1); status != http.StatusConflict || after != "1" {
		r.Errorf("a second request: got %d, Retry-After %q, want 409 and 1", status, after)
	}
	servers[0].kill() // in the middle of a payment
	<-returned
	redistest.Eventually(r.T, timeout, "the dead server's order is free", func() bool {
		status, _ := pay(1)
		return status == http.StatusOK
	})
	if status, _ := pay(1); status != http.StatusOK {
		r.Errorf("an order that is paid: got %d, want 200", status)
	}
	r.redis.Kill()
	if status, _ := pay(1); status != http.StatusServiceUnavailable {
		r.Errorf("without Redis: got %d, want 503", status)
	}
}

// Another process resumes the migration of a killed one.
func testMigration(r *recipe) {
	all := []*process{r.start(), r.start(), r.start()}
	first := r.first("step 5 of 20", all...)
	first.kill()
	for _, p := range all {
		if p != first {
			p.awaitLog("migration complete")
		}
	}
	steps, err := r.redis.Do(r.Context(), "SMEMBERS", "example:migration:steps").StringSlice()
	for n := range 20 {
		if !slices.Contains(steps, fmt.Sprint(n+1)) || len(steps) != 20 {
			r.Fatalf("got steps %v, %v, want 1 to 20", steps, err)
		}
	}
}

// Every order is shipped once, though a worker dies in the middle of one.
func testLockTransfer(r *recipe) {
	orders := []string{"40", "41", "42", "43", "44", "45"}
	<-r.start(orders...).ended
	busy := r.start("42")
	<-busy.ended
	if len(busy.logged("not acquired")) != 1 {
		r.Errorf("a request for an order that waits for a worker: got\n%s\nwant a busy error", busy)
	}
	workers := []*process{r.start(), r.start()}
	r.first("shipped", workers...).kill()
	workers = append(workers, r.start())
	workers[2].awaitLog("shipped")
	workers[2].stop() // it finishes its job
	workers = append(workers, r.start())
	redistest.Eventually(r.T, 2*timeout, "all are shipped", func() bool {
		n, err := r.redis.Do(r.Context(), "SCARD", "example:transfer:shipped").Int()
		return n == len(orders) && err == nil
	})
	for _, order := range orders {
		n := 0
		for _, p := range workers {
			n += len(p.logged("shipped " + order))
		}
		if n > 1 { // 0 is possible if the worker was killed before logging
			r.Errorf("order %s was shipped %d times, want once", order, n)
		}
	}
}

// Two gateways share a customer's limit of 60 requests a minute, and forward those that
// they allow.
func testRateLimit(r *recipe) {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	servers := []*process{r.start(), r.start()}
	// A slow machine can exceed the sample's timeout. Such a request gets 503, and may or
	// may not have used a permit.
	statuses := map[int]int{}
	for i := 0; statuses[http.StatusTooManyRequests] == 0 && i <= 60+statuses[http.StatusServiceUnavailable]; i++ {
		resp, err := client.Get("http://" + servers[i%2].address() + "/customers/42/quote")
		if err != nil {
			r.Fatal(err)
		}
		_ = resp.Body.Close()
		statuses[resp.StatusCode]++
	}
	allowed, unknown := statuses[http.StatusOK], statuses[http.StatusServiceUnavailable]
	if allowed > 60 || allowed+unknown < 60 || statuses[http.StatusTooManyRequests] != 1 {
		r.Errorf("got statuses %v, want 200 sixty times and then 429", statuses)
	}
}
