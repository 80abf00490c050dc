package interop

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// MONITOR records what each side writes, publishes and subscribes to, one operation at a
// time. The result must match testdata/traces in every deployment. A trace lists each
// distinct command once per operation. It omits reads, the commands that send scripts,
// and notifications on holdfast_freed.
//
// The lock is named "orders" and the watchdog timeout is 30 s. Owners are A, B, ... in
// order of appearance, and <rest> is a remaining lease or the sum of two.
func TestLockCommandsMatchTheGoldenTraces(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			for _, k := range kinds {
				if k.isGroup() {
					continue // its members are plain locks
				}
				for _, side := range []string{"Java", "Go"} {
					t.Run(k.name+"/"+side, func(t *testing.T) {
						f := newFixture(t, d, k, "trace")
						got := (&trace{fixture: f, side: side}).run()
						if d.cluster != nil {
							got = unsharded(t, got)
						}
						traceFile(k.name, side).check(t, aligned(got))
					})
				}
			}
		})
	}
}

// unsharded converts a cluster's trace to that of a single server. The only difference
// must be that a cluster uses sharded pub/sub.
func unsharded(t *testing.T, text string) string {
	t.Helper()
	for _, word := range []string{"PUBLISH", "SUBSCRIBE"} {
		if strings.Contains(text, "\t"+word+" ") {
			t.Errorf("cluster trace: got %s, want S%s:\n%s", word, word, text)
		}
		text = strings.ReplaceAll(text, "\tS"+word+" ", "\t"+word+" ")
	}
	return text
}

// A trace records the commands of one side, grouped by the steps of a scenario.
type trace struct {
	*fixture
	side string
	// lines returns all MONITOR output so far, of which seen lines have been processed.
	lines  func() []string
	seen   int
	output []string
	names  []string // owners, in order of appearance
	added  []string // members of sorted sets
	other  string   // the name of a second lock on the same server
}

func (tr *trace) run() string {
	server := tr.deployment.serverOf(tr.spec.names[0])
	tr.lines = server.Monitor(tr.T)
	for i := 0; tr.other == "" || tr.deployment.serverOf(tr.other) != server; i++ {
		tr.other = fmt.Sprintf("%s other %d", tr.name, i)
	}
	if tr.kind.id == "write" {
		tr.readAndWrite()
	} else {
		tr.exclusive()
	}
	return strings.Join(tr.output, "\n") + "\n"
}

func (tr *trace) exclusive() {
	// The waiter uses another client, because a local handoff may bypass Redis.
	client := tr.client(settings{})
	one, two, three := tr.newHandle(client), tr.newHandle(client), tr.newHandle(tr.client(settings{}))
	tr.step("acquire", func() { one.acquire(0) })
	tr.step("acquire again", func() { one.acquire(0) })
	tr.step("release, still held", func() { one.unlock() })
	tr.step("single attempt, refused", func() { two.wantTry(false) })
	var pending <-chan result
	tr.step("wait", func() { pending = three.begin("lock", 0, 0); tr.awaitWaiter(tr.spec); tr.awaitEntry() })
	tr.step("release, granted to the waiter", func() {
		one.unlock()
		if got := tr.await(pending, 20*time.Second); got.err != nil {
			tr.Fatal(got.err)
		}
	})
	tr.step("acquire with a lease of 40 s", func() { three.acquire(40 * time.Second) })
	tr.step("release, still held", func() { three.unlock() })
	tr.step("release", func() { three.unlock() })
	tr.step("acquire", func() { one.acquire(0) })
	tr.step("force unlock", func() { two.force() })
	tr.recordTimeout()
	tr.recordRenewal("renewal, 1500 ms", tr.kind.id, 1)
}

func (tr *trace) readAndWrite() {
	client := tr.client(settings{})
	one, two, writer := tr.newHandle(client).as("read"), tr.newHandle(client).as("read"), tr.newHandle(tr.client(settings{}))
	tr.step("read", func() { one.acquire(0) })
	tr.step("read again", func() { one.acquire(0) })
	tr.step("a second owner reads", func() { two.acquire(0) })
	tr.step("release a read, still held", func() { one.unlock() })
	tr.step("release it, one reader remains", func() { one.unlock() })
	var pending <-chan result
	tr.step("wait to write", func() { pending = writer.begin("lock", 0, 0); tr.awaitWaiter(tr.spec); tr.awaitEntry() })
	tr.step("release the last read, granted", func() {
		two.unlock()
		if got := tr.await(pending, 20*time.Second); got.err != nil {
			tr.Fatal(got.err)
		}
	})
	tr.step("single read attempt, refused", func() { one.wantTry(false) })
	tr.step("write again, lease of 40 s", func() { writer.acquire(40 * time.Second) })
	tr.step("release a write, still held", func() { writer.unlock() })
	tr.step("read while writing", func() { writer.as("read").acquire(0) })
	tr.step("release the write, keep reading", func() { writer.unlock() })
	tr.step("force unlock the read lock", func() { two.force() })
	tr.step("write", func() { tr.newHandle(client).acquire(0) })
	tr.step("force unlock the write lock", func() { writer.force() })
	tr.recordRenewal("renewal of a read, 1500 ms", "read", 2)
	tr.recordRenewal("renewal of a write, 1500 ms", "write", 1)
}

// awaitEntry returns once a waiter that uses the advisory queue has joined it.
func (tr *trace) awaitEntry() {
	tr.Helper()
	if tr.side == "Go" && tr.kind.id != "fair" {
		tr.deployment.awaitQueued(tr, tr.name, 1)
	}
}

// client returns a new client. Redisson's watchdog runs every ten seconds from a client's
// first lock on, so a shared client could renew during the scenario.
func (tr *trace) client(with settings) client {
	tr.Helper()
	p, err := tr.deployment.open(tr.side, with)
	if err != nil {
		tr.Fatal(err)
	}
	tr.Cleanup(p.close)
	return p
}

// recordTimeout records a wait that times out. It uses another lock, because holdfast
// stays subscribed to the first for about a second.
func (tr *trace) recordTimeout() {
	otherLock := tr.kind.spec(tr.other)
	client := tr.client(settings{})
	one, two := tr.newHandle(client).on(otherLock), tr.newHandle(client).on(otherLock)
	one.acquire(0)
	tr.effects()
	tr.step("wait 200 ms, timed out", func() { two.try(200*time.Millisecond, 0) })
	one.unlock()
	tr.effects()
}

// recordRenewal records the first renewal of a client whose watchdog timeout is 1.5 s.
// The renewal consists of the given number of commands.
func (tr *trace) recordRenewal(name, holds string, commands int) {
	h := tr.newHandle(tr.client(settings{watchdog: 1500 * time.Millisecond})).as(holds)
	h.acquire(0)
	tr.effects()
	var found []string
	redistest.Eventually(tr, 5*time.Second, "a renewal", func() bool {
		found = append(found, tr.effects()...)
		return len(found) >= commands
	})
	tr.record(name, found[:commands])
	h.unlock()
	tr.effects()
}

// step runs do and records its commands under the given name.
func (tr *trace) step(name string, do func()) {
	tr.Helper()
	do()
	time.Sleep(100 * time.Millisecond) // for commands that are sent in the background
	tr.record(name, tr.effects())
}

// record appends the commands of one step to the output.
func (tr *trace) record(name string, effects []string) {
	if len(effects) == 0 {
		effects = []string{"nothing"}
	}
	for i, effect := range effects {
		if i > 0 {
			name = ""
		}
		tr.output = append(tr.output, name+"\t"+effect)
	}
}

var (
	quoted        = regexp.MustCompile(`"((?:[^"\\]|\\.)*)"`)
	ownerText     = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}:[0-9]+|\b[0-9a-f]{32}\b`)
	latchText     = regexp.MustCompile(`(redisson_unlock_latch:\S*:)[0-9a-f]{32}`)
	entryText     = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}:turn`)
	timestampText = regexp.MustCompile(`\b[0-9]{13}\b`)
	roundText     = regexp.MustCompile(`(SET holdfast_opened:\S+) [0-9]+`)
	leaseText     = regexp.MustCompile(`(PEXPIRE \S+) ([0-9]+)$`)
	latchTTL      = regexp.MustCompile(`(SET \S*redisson_unlock_latch.* PX) [0-9]+`)
)

var tracedCommands = strings.Fields("HSET HINCRBY PEXPIRE DEL SET RPUSH LPUSH LPOP LREM SADD ZADD ZREM ZINCRBY INCR INCRBY DECR DECRBY " +
	"PUBLISH SPUBLISH SUBSCRIBE SSUBSCRIBE") // not UNSUBSCRIBE, which both sides delay

// afterEffectiveHDEL matches the commands that follow an HDEL that deleted a field.
// holdfast also deletes a nonexistent field, to check that the server accepts writes.
var afterEffectiveHDEL = regexp.MustCompile(`(?i)^lua "(s?publish|del|hlen|pexpire)"`)

// renewal matches a renewal for a reader or a semaphore, and captures its lease. The first failover
// probe sends one for the remainder of the lease, at a time that depends on the machine.
var renewal = regexp.MustCompile(`^"evalsha" "\w+" "2" "[^"]*" "[^"]*" "(\d+)" .*"(rwlock\.read_renew|semaphore\.acquire|permits\.acquire)"$`)

// isProbe reports whether a write by holdfast changes nothing. Scripts use such writes to
// learn whether something exists, or whether Redis accepts writes.
func (tr *trace) isProbe(effect string) bool {
	words := strings.Split(effect, " ")
	switch key := strings.Join(words[1:min(2, len(words))], ""); {
	case strings.HasSuffix(effect, ":holdfast_observers count"):
		return true // sent only while the lock has subscribers, which depends on timing
	case isAdvisoryQueue(key):
		return words[0] == "ZREM" && words[2] == ""
	case !strings.HasPrefix(key, "holdfast_") && !strings.HasSuffix(key, "}:timeout"):
		return false
	case words[0] == "ZADD":
		tr.added = append(tr.added, words[len(words)-1])
	case words[0] == "ZREM":
		return !slices.Contains(tr.added, words[2])
	}
	return words[0] == "PEXPIRE" && strings.HasPrefix(words[1], "holdfast_done:")
}

func isAdvisoryQueue(key string) bool { return strings.HasSuffix(key, ":holdfast_queue") }

// traceLeases are the leases in milliseconds that the scenarios and the advisory queue
// use. Any other value is the remainder of a lease.
var traceLeases = strings.Fields("1500 2000 6000 21000 30000 40000")

// effects returns the commands since the last call that write, publish or subscribe.
func (tr *trace) effects() []string {
	lines := tr.lines()
	var effects, last []string
	verifying := false
	for i, line := range lines[tr.seen:] {
		if !strings.HasPrefix(line, "lua ") {
			match := renewal.FindStringSubmatch(line)
			verifying = match != nil && !slices.Contains(traceLeases, match[1])
		}
		if verifying || !strings.Contains(line, tr.name) || strings.Contains(line, "holdfast_freed") { // that channel may be on another node
			continue
		}
		effect := tr.normalize(line)
		next := strings.Join(lines[tr.seen+i+1:min(tr.seen+i+2, len(lines))], "")
		switch command, _, _ := strings.Cut(effect, " "); {
		case command == "HDEL" && afterEffectiveHDEL.MatchString(next):
			effects = append(effects, effect)
		case tr.isProbe(effect):
		case command == "SUBSCRIBE": // whether two channels share a command depends on timing
			for _, channel := range strings.Fields(effect)[1:] {
				if one := command + " " + channel; !slices.Contains(effects, one) {
					effects = append(effects, one)
				}
			}
		case !slices.Contains(tracedCommands, command), slices.Contains(effects, effect): // listed once per step
		case strings.HasPrefix(effect, "DEL redisson_unlock_latch"):
			last = append(last, effect) // asynchronous, so it races with a waiter's commands
		default:
			effects = append(effects, effect)
		}
	}
	tr.seen = len(lines)
	return append(effects, last...)
}

// normalize returns a MONITOR line with placeholders for what differs between runs.
func (tr *trace) normalize(line string) string {
	var words []string
	for _, found := range quoted.FindAllStringSubmatch(line, -1) {
		words = append(words, found[1])
	}
	words[0] = strings.ToUpper(words[0])
	if words[0] == "SET" && len(words) > 3 {
		words[3] = strings.ToUpper(words[3])
	}
	if len(words) > 3 && isAdvisoryQueue(words[1]) { // an arrival could be mistaken for a permit ID
		switch words[0] {
		case "ZADD":
			words[2] = "<arrival>"
		case "ZRANGEBYSCORE":
			words[3] = "<arrival>"
		}
	}
	for i, word := range words {
		if id, err := strconv.Unquote(`"` + word + `"`); err == nil && len(id) == 16 && strings.HasPrefix(words[0], "Z") && i > 1 {
			words[i] = hex.EncodeToString([]byte(id)) // a permit ID
		}
	}
	text := strings.ReplaceAll(strings.ReplaceAll(strings.Join(words, " "), tr.other, "orders"), tr.name, "orders")
	text = latchText.ReplaceAllString(text, "${1}<request>")
	text = entryText.ReplaceAllString(text, "<client>:turn")
	text = ownerText.ReplaceAllStringFunc(text, func(owner string) string {
		if !slices.Contains(tr.names, owner) {
			tr.names = append(tr.names, owner)
		}
		return string(rune('A' + slices.Index(tr.names, owner)))
	})
	if found := leaseText.FindStringSubmatch(text); found != nil && !slices.Contains(traceLeases, found[2]) {
		text = found[1] + " <rest>"
	}
	text = timestampText.ReplaceAllString(roundText.ReplaceAllString(text, "$1 <round>"), "<timestamp>")
	return latchTTL.ReplaceAllString(text, "$1 <latch ttl>")
}

// aligned pads the step names, so that the commands form a column.
func aligned(text string) string {
	const width = 32
	var b strings.Builder
	for line := range strings.Lines(text) {
		name, effect, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		fmt.Fprintf(&b, "%-*s%s\n", width, name, effect)
	}
	return b.String()
}
