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

// TestTraces records with MONITOR what each side writes, publishes and subscribes to, one
// operation at a time, and compares it with testdata/traces on every site. A trace lists
// each distinct command once per operation. It omits reads, the commands that send
// scripts, and notifications on holdfast_freed.
//
// The lock is named "orders" and the watchdog timeout is 30 s. Owners are A, B, ... in
// order of appearance, and <rest> is a remaining lease or the sum of two.
func TestTraces(t *testing.T) {
	skipInCore(t)
	for _, s := range sites {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			for _, k := range kinds {
				if k.group() {
					continue // its members are plain locks
				}
				for _, side := range []string{"Java", "Go"} {
					t.Run(k.name+"/"+side, func(t *testing.T) {
						b := newMatch(t, s, k, "trace")
						got := (&trace{match: b, side: side}).run()
						if s.cluster != nil {
							got = plain(t, got)
						}
						traceFile(k.name, side).check(t, aligned(got))
					})
				}
			}
		})
	}
}

// plain makes of a cluster's trace that of a single server: it differs in the names
// of the commands for channels, and in nothing else.
func plain(t *testing.T, text string) string {
	t.Helper()
	for _, word := range []string{"PUBLISH", "SUBSCRIBE"} {
		if strings.Contains(text, "\t"+word+" ") {
			t.Errorf("%s in a cluster, where it is S%s:\n%s", word, word, text)
		}
		text = strings.ReplaceAll(text, "\tS"+word+" ", "\t"+word+" ")
	}
	return text
}

// A trace is one scene: its lines by deed.
type trace struct {
	*match
	side  string
	lines func() []string
	seen  int
	told  []string
	names []string // owners in the order in which they show
	added []string // members of sorted sets
	other string   // name of a second lock on the same server
}

func (tr *trace) run() string {
	server := tr.site.of(tr.spec.names[0])
	tr.lines = server.Monitor(tr.T)
	for i := 0; tr.other == "" || tr.site.of(tr.other) != server; i++ {
		tr.other = fmt.Sprintf("%s other %d", tr.name, i)
	}
	if tr.kind.java == "write" {
		tr.readAndWrite()
	} else {
		tr.exclusive()
	}
	return strings.Join(tr.told, "\n") + "\n"
}

func (tr *trace) exclusive() {
	// The waiter is another client's: within one, holdfast may hand the lock over unseen.
	client := tr.client(settings{})
	one, two, three := tr.hand(client), tr.hand(client), tr.hand(tr.client(settings{}))
	tr.deed("acquire", func() { one.acquire(0) })
	tr.deed("acquire again", func() { one.acquire(0) })
	tr.deed("release, still held", func() { one.unlock() })
	tr.deed("single try, taken", func() { two.wantTry(false) })
	var came <-chan answer
	tr.deed("wait", func() { came = three.begin("lock", 0, 0); tr.awaitWaiter(tr.spec); tr.awaitEntry() })
	tr.deed("release, granted to the waiter", func() {
		one.unlock()
		if got := tr.soon(came, 20*time.Second); got.err != nil {
			tr.Fatal(got.err)
		}
	})
	tr.deed("acquire with a lease of 40 s", func() { three.acquire(40 * time.Second) })
	tr.deed("release, still held", func() { three.unlock() })
	tr.deed("release", func() { three.unlock() })
	tr.deed("acquire", func() { one.acquire(0) })
	tr.deed("force", func() { two.force() })
	tr.inVain()
	tr.renewal("renewal, of 1500 ms", tr.kind.java, 1)
}

func (tr *trace) readAndWrite() {
	client := tr.client(settings{})
	one, two, writer := tr.hand(client).as("read"), tr.hand(client).as("read"), tr.hand(tr.client(settings{}))
	tr.deed("read", func() { one.acquire(0) })
	tr.deed("read again", func() { one.acquire(0) })
	tr.deed("another one reads", func() { two.acquire(0) })
	tr.deed("end a read, still held", func() { one.unlock() })
	tr.deed("end it, another one reads", func() { one.unlock() })
	var came <-chan answer
	tr.deed("wait to write", func() { came = writer.begin("lock", 0, 0); tr.awaitWaiter(tr.spec); tr.awaitEntry() })
	tr.deed("end the last read, granted", func() {
		two.unlock()
		if got := tr.soon(came, 20*time.Second); got.err != nil {
			tr.Fatal(got.err)
		}
	})
	tr.deed("single try to read, taken", func() { one.wantTry(false) })
	tr.deed("write again, lease of 40 s", func() { writer.acquire(40 * time.Second) })
	tr.deed("end a write, still held", func() { writer.unlock() })
	tr.deed("read beside the write", func() { writer.as("read").acquire(0) })
	tr.deed("end the write, go on reading", func() { writer.unlock() })
	tr.deed("force the read lock", func() { two.force() })
	tr.deed("write", func() { tr.hand(client).acquire(0) })
	tr.deed("force the write lock", func() { writer.force() })
	tr.renewal("renewal of a read, 1500 ms", "read", 2)
	tr.renewal("renewal of a write, 1500 ms", "write", 1)
}

// awaitEntry returns once a waiter that uses the advisory queue has joined it.
func (tr *trace) awaitEntry() {
	tr.Helper()
	if tr.side == "Go" && tr.kind.java != "fair" {
		tr.site.awaitQueued(tr, tr.name, 1)
	}
}

// client is a new one: Redisson's watchdog goes round every ten seconds, from its first
// lock on, and is not to come by within the scene.
func (tr *trace) client(with settings) client {
	tr.Helper()
	p, err := tr.site.open(tr.side, with)
	if err != nil {
		tr.Fatal(err)
	}
	tr.Cleanup(p.close)
	return p
}

// inVain is a wait that runs out: on another lock, because Go stays subscribed for a
// second or so.
func (tr *trace) inVain() {
	second := tr.kind.spec(tr.other)
	client := tr.client(settings{})
	one, two := tr.hand(client).on(second), tr.hand(client).on(second)
	one.acquire(0)
	tr.effects()
	tr.deed("wait 200 ms in vain", func() { two.try(200*time.Millisecond, 0) })
	one.unlock()
	tr.effects()
}

// renewal is the first of a client whose watchdog timeout is 1.5 seconds: so many commands.
func (tr *trace) renewal(name, holds string, commands int) {
	h := tr.hand(tr.client(settings{watchdog: 1500 * time.Millisecond})).as(holds)
	h.acquire(0)
	tr.effects()
	var found []string
	redistest.Eventually(tr, 5*time.Second, "a renewal", func() bool {
		found = append(found, tr.effects()...)
		return len(found) >= commands
	})
	tr.tell(name, found[:commands])
	h.unlock()
	tr.effects()
}

func (tr *trace) deed(name string, do func()) {
	tr.Helper()
	do()
	pause(100 * time.Millisecond) // what is sent and not waited for
	tr.tell(name, tr.effects())
}

func (tr *trace) tell(name string, effects []string) {
	if len(effects) == 0 {
		effects = []string{"nothing"}
	}
	for i, effect := range effects {
		if i > 0 {
			name = ""
		}
		tr.told = append(tr.told, name+"\t"+effect)
	}
}

var (
	quoted    = regexp.MustCompile(`"((?:[^"\\]|\\.)*)"`)
	ownerText = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}:[0-9]+|\b[0-9a-f]{32}\b`)
	latchText = regexp.MustCompile(`(redisson_unlock_latch:\S*:)[0-9a-f]{32}`)
	entryText = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}:turn`)
	momentTxt = regexp.MustCompile(`\b[0-9]{13}\b`)
	roundText = regexp.MustCompile(`(SET holdfast_opened:\S+) [0-9]+`)
	leaseText = regexp.MustCompile(`(PEXPIRE \S+) ([0-9]+)$`)
	latchTTL  = regexp.MustCompile(`(SET \S*redisson_unlock_latch.* PX) [0-9]+`)
)

var effective = strings.Fields("HSET HINCRBY PEXPIRE DEL SET RPUSH LPUSH LPOP LREM SADD ZADD ZREM ZINCRBY INCR INCRBY DECR DECRBY " +
	"PUBLISH SPUBLISH SUBSCRIBE SSUBSCRIBE") // not UNSUBSCRIBE: each side takes its time

// takesAway is what a script does after an HDEL that does something. With that of a field that is not there Go asks a master for its word.
var takesAway = regexp.MustCompile(`(?i)^lua "(s?publish|del|hlen|pexpire)"`)

// asks tells whether a write of holdfast's changes nothing: it is how a script learns whether something is there, or whether Redis takes
// writes at all.
func (tr *trace) asks(effect string) bool {
	words := strings.Split(effect, " ")
	switch key := strings.Join(words[1:min(2, len(words))], ""); {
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

// traceLeases are those that a scene asks for and those of the advisory queue, in ms. Any
// other is what is left of one.
var traceLeases = strings.Fields("1500 2000 6000 21000 30000 40000")

// effects are the commands since the last time that change or tell something.
func (tr *trace) effects() []string {
	lines := tr.lines()
	var effects, last []string
	for i, line := range lines[tr.seen:] {
		if !strings.Contains(line, tr.name) || strings.Contains(line, "holdfast_freed") { // that channel may be on another node
			continue
		}
		effect := tr.effect(line)
		next := strings.Join(lines[tr.seen+i+1:min(tr.seen+i+2, len(lines))], "")
		switch command, _, _ := strings.Cut(effect, " "); {
		case command == "HDEL" && takesAway.MatchString(next):
			effects = append(effects, effect)
		case tr.asks(effect):
		case command == "SUBSCRIBE": // whether two channels share a command depends on timing
			for _, channel := range strings.Fields(effect)[1:] {
				if one := command + " " + channel; !slices.Contains(effects, one) {
					effects = append(effects, one)
				}
			}
		case !slices.Contains(effective, command), slices.Contains(effects, effect): // once a deed is enough
		case strings.HasPrefix(effect, "DEL redisson_unlock_latch"):
			last = append(last, effect) // it is not waited for, so it may come before or after a waiter's
		default:
			effects = append(effects, effect)
		}
	}
	tr.seen = len(lines)
	return append(effects, last...)
}

// effect is a line without what differs from run to run.
func (tr *trace) effect(line string) string {
	var words []string
	for _, found := range quoted.FindAllStringSubmatch(line, -1) {
		words = append(words, found[1])
	}
	words[0] = strings.ToUpper(words[0])
	if words[0] == "SET" && len(words) > 3 {
		words[3] = strings.ToUpper(words[3])
	}
	if len(words) > 3 && isAdvisoryQueue(words[1]) { // an arrival is as long as a permit's ID
		switch words[0] {
		case "ZADD":
			words[2] = "<arrival>"
		case "ZRANGEBYSCORE":
			words[3] = "<arrival>"
		}
	}
	for i, word := range words {
		if id, err := strconv.Unquote(`"` + word + `"`); err == nil && len(id) == 16 && strings.HasPrefix(words[0], "Z") && i > 1 {
			words[i] = hex.EncodeToString([]byte(id)) // of a permit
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
	text = momentTxt.ReplaceAllString(roundText.ReplaceAllString(text, "$1 <round>"), "<moment>")
	return latchTTL.ReplaceAllString(text, "$1 <latch ttl>")
}

// aligned puts what stands after the tabs below each other.
func aligned(text string) string {
	const width = 32
	var b strings.Builder
	for line := range strings.Lines(text) {
		deed, effect, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		fmt.Fprintf(&b, "%-*s%s\n", width, deed, effect)
	}
	return b.String()
}
