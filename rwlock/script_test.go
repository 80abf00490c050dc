package rwlock

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	key    = "prices"
	second = time.Second

	a, b = "0198f000-0000-7000-8000-000000000001:1", "0198f000-0000-7000-8000-000000000001:2"
	java = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:42"
	aw   = a + ":write"
	bw   = b + ":write"
)

// called is what the tests call the owners in states.
var called = strings.NewReplacer(a, "a", b, "b", java, "java")

var (
	readSideOf  = readDriver{side{readSide}}
	writeSideOf = writeDriver{side{writeSide}}
)

// A step is one script, or a command of the test's own, and what must come of it: the answer, and the state of the lock, see state.
type step struct {
	op     any // a script.Op, or a command's words
	answer string
	state  string
}

func read(owner string, lease time.Duration) script.Op {
	return readSideOf.Acquire(key, owner, lease, 0)
}

func readBeside(owner, writer string, lease time.Duration) script.Op {
	return readSideOf.AcquireInitial(key, owner, lease, engine.CallInfo{OppositeOwner: writer})
}

func readWaits(owner string, waited time.Duration) script.Op {
	return readSideOf.AcquireInitial(key, owner, 30*second, engine.CallInfo{Waits: true, Waited: waited})
}

func readEnds(owner string, after int) script.Op {
	return readSideOf.Release(key, owner, after, "PUBLISH")
}

func write(owner string, lease time.Duration) script.Op {
	return writeSideOf.Acquire(key, owner, lease, 0)
}

func writeWaits(owner string) script.Op {
	return writeSideOf.AcquireInitial(key, owner, 30*second, engine.CallInfo{Waits: true})
}

func writeEnds(owner string, after int) script.Op {
	return writeSideOf.Release(key, owner, after, "PUBLISH")
}

// back takes an acquire back.
func back(o script.Op) script.Op {
	return script.Op{Script: o.Script.Rollback, Keys: o.Keys, Args: o.Args}
}

// javaReads is what is left of Redisson's read lock, held twice.
var javaReads = []step{
	{"HSET prices mode read " + java + " 2", "", "read java=2, no lease"},
	{"SET {prices}:" + java + ":rwlock_timeout:1 1 PX 10000", "", "read java=2/10, no lease"},
	{"SET {prices}:" + java + ":rwlock_timeout:2 1 PX 50000", "", "read java=2/10/50, no lease"},
	{"PEXPIRE prices 50000", "", "read java=2/10/50, 50 s"},
}

// TestScripts is the table of scripts: run on miniredis and on a real server alike.
func TestScripts(t *testing.T) {
	for name, steps := range map[string][]step{
		"readers share, and the hash has the longest lease": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{read(b, 50*second), "1 1", "read a=1/30 b=1/50, 50 s"},
			{write(aw, 30*second), "0 50000", "read a=1/30 b=1/50, 50 s"},
			{readEnds(b, 0), "1 0", "read a=1/30, 30 s"},
			{readEnds(a, 0), "1 0", "-"},
		},
		"what is executed twice counts once": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{readSideOf.Acquire(key, a, 30*second, 1), "1 2", "read a=2/30, 30 s"},
			{readSideOf.Acquire(key, a, 30*second, 1), "1 2", "read a=2/30, 30 s"},
			{readEnds(a, 1), "1 1", "read a=1/30, 30 s"},
			{readEnds(a, 1), "1 1", "read a=1/30, 30 s"},
			{readEnds(a, 0), "1 0", "-"},
			{readEnds(a, 0), "-1 0", "-"},
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{writeSideOf.Acquire(key, aw, 60*second, 1), "1 2", "write a:write=2, 60 s"},
			{writeSideOf.Acquire(key, aw, 60*second, 1), "1 2", "write a:write=2, 60 s"},
			{writeEnds(aw, 1), "1 1", "write a:write=1, 60 s"},
			{writeEnds(aw, 0), "1 0", "-"},
			{writeEnds(aw, 0), "-1 0", "-"},
		},
		"a writer is alone": {
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{write(bw, 30*second), "0 30000", "write a:write=1, 30 s"},
			{read(a, 30*second), "0 30000", "write a:write=1, 30 s"},
			{readBeside(b, bw, 30*second), "0 30000", "write a:write=1, 30 s"},
			{writeEnds(bw, 0), "-1 0", "write a:write=1, 30 s"},
		},
		"from writing to reading": {
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{readBeside(b, aw, 20*second), "1 1", "write a:write=1 b=1/20, 30 s"},
			{writeEnds(aw, 0), "1 0", "read b=1/20, 20 s"},
			{read(a, 10*second), "1 1", "read a=1/10 b=1/20, 20 s"},
		},
		"a read that ends beside its write leaves the write's lease": {
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{readBeside(a, aw, 10*second), "1 1", "write a:write=1 a=1/10, 30 s"},
			{readBeside(b, aw, 10*second), "1 1", "write a:write=1 a=1/10 b=1/10, 30 s"},
			{readEnds(a, 0), "1 0", "write a:write=1 b=1/10, 30 s"},
			{readEnds(b, 0), "1 0", "write a:write=1, 30 s"},
			{readBeside(b, aw, 50*second), "1 1", "write a:write=1 b=1/50, 50 s"},
			{readEnds(b, 0), "1 0", "write a:write=1, 50 s"}, // which the write may have been extended to meanwhile
		},
		"a write that ends beside a reader whose lease is over frees the lock": {
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{readBeside(b, aw, 20*second), "1 1", "write a:write=1 b=1/20, 30 s"},
			{"DEL " + keys.ReaderLease(key, b), "", "write a:write=1 b=1, 30 s"},
			{writeEnds(aw, 0), "1 0", "-"},
		},
		"a reader goes on though its lease had run out while others read": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{read(b, 50*second), "1 1", "read a=1/30 b=1/50, 50 s"},
			{"DEL " + keys.ReaderLease(key, a), "", "read a=1 b=1/50, 50 s"},
			{readSideOf.Renew(key, a, 60*second), "1 60000", "read a=1/60 b=1/50, 60 s"},
			{readSideOf.Renew(key, b, 10*second), "1 50000", "read a=1/60 b=1/50, 60 s"},
		},
		"a dead reader keeps the lock no longer than its lease, and who leaves drops it": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{read(b, 50*second), "1 1", "read a=1/30 b=1/50, 50 s"},
			{"DEL " + keys.ReaderLease(key, a), "", "read a=1 b=1/50, 50 s"},
			{readEnds(b, 0), "1 0", "-"},
			{readSideOf.Renew(key, a, 30*second), "-1 0", "-"},
		},
		"Java's leases count, each of them": append(slices.Clone(javaReads),
			step{read(a, 70*second), "1 1", "read a=1/70 java=2/10/50, 70 s"},
			step{readEnds(a, 0), "1 0", "read java=2/10/50, 50 s"},
		),
		"a plain lock excludes both sides": {
			{rlock.Driver{}.Acquire(key, a, 30*second, 0), "1 1", "plain a=1, 30 s"},
			{read(b, 30*second), "0 30000", "plain a=1, 30 s"},
			{write(bw, 30*second), "0 30000", "plain a=1, 30 s"},
			{writeWaits(bw), "0 30000", "plain a=1, 30 s"},
			{readSideOf.Inspect(key, b), "30000 0", "plain a=1, 30 s"},
			{writeSideOf.Inspect(key, bw), "30000 0", "plain a=1, 30 s"},
		},
		"both sides exclude a plain lock": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{rlock.Driver{}.Acquire(key, b, 30*second, 0), "0 30000", "read a=1/30, 30 s"},
			{readEnds(a, 0), "1 0", "-"},
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{rlock.Driver{}.Acquire(key, b, 30*second, 0), "0 30000", "write a:write=1, 30 s"},
		},
		"a writer that waits goes first, but not for ever": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{writeWaits(bw), "0 1000 0", "read a=1/30, 30 s, a writer waits"},
			{read(b, 30*second), "1 1", "read a=1/30 b=1/30, 30 s, a writer waits"}, // one attempt
			{readEnds(b, 0), "1 0", "read a=1/30, 30 s, a writer waits"},
			{readWaits(b, 0), "0 2000 1", "read a=1/30, 30 s, a writer waits"},
			{readWaits(b, 4*second), "0 1000 1", "read a=1/30, 30 s, a writer waits"},
			{readSideOf.Acquire(key, a, 30*second, 1), "1 2", "read a=2/30, 30 s, a writer waits"}, // a re-entry
			{readEnds(a, 0), "1 0", "-, a writer waits"},
			{readWaits(b, 0), "0 2000 1", "-, a writer waits"},
			{writeWaits(bw), "1 1", "write b:write=1, 30 s"},
		},
		"a reader that has waited for long enough comes in": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{writeWaits(bw), "0 1000 0", "read a=1/30, 30 s, a writer waits"},
			{readWaits(b, 5*second), "1 1", "read a=1/30 b=1/30, 30 s, a writer waits"},
		},
		"a writer that gives up lets readers in": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{writeWaits(bw), "0 1000 0", "read a=1/30, 30 s, a writer waits"},
			{writeEnds(bw, 0), "-1 0", "read a=1/30, 30 s"},
		},
		"no mark where nobody reads, and none of a single attempt": {
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{writeWaits(bw), "0 30000", "write a:write=1, 30 s"},
			{writeEnds(aw, 0), "1 0", "-"},
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{write(bw, 30*second), "0 30000", "read a=1/30, 30 s"},
		},
		"what is taken back leaves others alone": {
			{read(a, 30*second), "1 1", "read a=1/30, 30 s"},
			{read(b, 30*second), "1 1", "read a=1/30 b=1/30, 30 s"},
			{back(read(b, 30*second)), "1 0", "read a=1/30, 30 s"},
			{back(read(a, 30*second)), "1 0", "-"},
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{writeSideOf.Acquire(key, aw, 30*second, 1), "1 2", "write a:write=2, 30 s"},
			{back(writeSideOf.Acquire(key, aw, 30*second, 1)), "1 0", "write a:write=1, 30 s"},
			{back(write(aw, 30*second)), "1 0", "-"},
		},
		"each side is freed by force apart": {
			{readSideOf.Force(key, "PUBLISH"), "0 0", "-"},
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{readSideOf.Force(key, "PUBLISH"), "0 0", "write a:write=1, 30 s"},
			{readBeside(b, aw, 20*second), "1 1", "write a:write=1 b=1/20, 30 s"},
			{writeSideOf.Force(key, "PUBLISH"), "1 0", "read b=1/20, 20 s"},
			{writeSideOf.Force(key, "PUBLISH"), "0 0", "read b=1/20, 20 s"},
			{readSideOf.Force(key, "PUBLISH"), "1 0", "-, b=20"},
		},
		"a writer of Java's that is freed by force goes on reading, for the longest of its leases": {
			{"HSET prices mode write " + java + ":write 1 " + java + " 2", "", "write java:write=1 java=2, no lease"},
			{"PEXPIRE prices 70000", "", "write java:write=1 java=2, 70 s"},
			{"SET {prices}:" + java + ":rwlock_timeout:2 1 PX 50000", "", "write java:write=1 java=2, 70 s"}, // that of the first read is over
			{writeSideOf.Force(key, "PUBLISH"), "1 0", "read java=2, 50 s"},
		},
		"questions are about one side": {
			{readSideOf.Inspect(key, a), "-2 0", "-"},
			{writeSideOf.Holder(key), "0 0", "-"},
			{write(aw, 30*second), "1 1", "write a:write=1, 30 s"},
			{readSideOf.Inspect(key, a), "-2 0", "write a:write=1, 30 s"},
			{writeSideOf.Inspect(key, aw), "30000 1", "write a:write=1, 30 s"},
			{readSideOf.Holder(key), "0 0", "write a:write=1, 30 s"},
			{writeSideOf.Holder(key), "1 a:write", "write a:write=1, 30 s"},
			{readBeside(b, aw, 20*second), "1 1", "write a:write=1 b=1/20, 30 s"},
			{readSideOf.Inspect(key, b), "30000 1", "write a:write=1 b=1/20, 30 s"},
			{readSideOf.Holder(key), "1 b", "write a:write=1 b=1/20, 30 s"},
		},
		"who is gone gets nothing": {
			{readSideOf.Acquire(key, a, 30*second, 1), "-1 0", "-"},
			{writeSideOf.Acquire(key, aw, 30*second, 1), "-1 0", "-"},
			{readSideOf.Renew(key, a, 30*second), "-1 0", "-"},
			{writeSideOf.Renew(key, aw, 30*second), "-1 0", "-"},
			{readEnds(a, 1), "-1 0", "-"},
			{writeEnds(aw, 1), "-1 0", "-"},
		},
		"nonsense is refused before the first write": {
			{read(a, 0), "ERR lease", "-"},
			{write(aw, 0), "ERR lease", "-"},
			{readSideOf.Renew(key, a, 0), "ERR lease", "-"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) { walk(t, rdb, steps) })
		})
	}
}

func walk(t *testing.T, rdb *redis.Client, steps []step) {
	sender := scripts.Open(t, rdb, append(Verbs(), rlock.Verbs()...)...)
	for i, s := range steps {
		answer := called.Replace(scripts.Step(t, rdb, sender, s.op))
		if !scripts.Same(answer, s.answer) {
			t.Errorf("step %d: got answer %q, want %q", i+1, answer, s.answer)
		}
		if got := state(t, rdb); got != s.state {
			t.Errorf("step %d: got state %q, want %q", i+1, got, s.state)
		}
	}
}

// run tells the owners by their letters.
func run(sender *script.Sender, op script.Op) string { return called.Replace(scripts.Run(sender, op)) }

// state tells who has the lock and how often, with what is left of each reader's leases and of the hash's, in seconds.
func state(t *testing.T, rdb *redis.Client) string {
	ctx := t.Context()
	fields := rdb.HGetAll(ctx, key).Val()
	text := fields["mode"]
	if text == "" {
		text = "plain"
	}
	var owners []string
	for owner, count := range fields {
		if owner == "mode" {
			continue
		}
		line := called.Replace(owner) + "=" + count
		for i := 1; ; i++ {
			left := rdb.PTTL(ctx, fmt.Sprintf("{%s}:%s:rwlock_timeout:%d", key, owner, i)).Val()
			if left < 0 {
				break
			}
			line += "/" + seconds(left)
		}
		owners = append(owners, line)
	}
	slices.Sort(owners)
	text += " " + strings.Join(owners, " ")
	switch left := rdb.PTTL(ctx, key).Val(); {
	case left == -2:
		text = "-"
		for _, owner := range []string{a, b} {
			if left := rdb.PTTL(ctx, keys.ReaderLease(key, owner)).Val(); left > 0 {
				text += ", " + called.Replace(owner) + "=" + seconds(left)
			}
		}
	case left < 0:
		text += ", no lease"
	default:
		text += ", " + seconds(left) + " s"
	}
	if rdb.Exists(ctx, keys.WaitingWriters(key)).Val() == 1 {
		text += ", a writer waits"
	}
	return text
}

// seconds rounds a remaining lease to a multiple of 5 s. It can exceed the lease slightly,
// because Valkey caches its clock.
func seconds(left time.Duration) string { return fmt.Sprint(5 * math.Round(left.Seconds()/5)) }

// Whoever waits hears of each release that may let him in, and of no other.
func TestMessages(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, append(Verbs(), rlock.Verbs()...)...)
	sub := rdb.Subscribe(t.Context(), "redisson_rwlock:{prices}")
	defer sub.Close()
	if _, err := sub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, s := range []struct {
		op   script.Op
		told string
	}{
		{read(a, 30*second), ""},
		{read(b, 30*second), ""},
		{readEnds(a, 0), ""},
		{writeWaits(aw), ""},
		{writeEnds(aw, 0), "1"}, // the readers that let it go first
		{readEnds(b, 0), "0"},
		{readEnds(b, 0), ""},
		{write(aw, 30*second), ""},
		{readBeside(b, aw, 30*second), ""},
		{writeEnds(aw, 0), "1"}, // others may read now
		{readSideOf.Force(key, "PUBLISH"), "0"},
		{write(aw, 30*second), ""},
		{writeSideOf.Release(key, aw, 0, "BOTH"), "1"},
	} {
		run(sender, s.op)
		if err := rdb.Publish(t.Context(), "redisson_rwlock:{prices}", "end").Err(); err != nil {
			t.Fatal(err)
		}
		told := ""
		for {
			m, err := sub.ReceiveMessage(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if m.Payload == "end" {
				break
			}
			told += m.Payload
		}
		if told != s.told {
			t.Errorf("step %d: told %q, want %q", i+1, told, s.told)
		}
	}
}

// A lock that is full of readers is left in a few microseconds: nobody looks at each of them.
func TestLeavingAmongManyReaders(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, append(Verbs(), rlock.Verbs()...)...)
	reader := func(i int) string { return fmt.Sprintf("0198f000-0000-7000-8000-000000000001:%d", i) }
	for i := range 30 {
		run(sender, read(reader(i), time.Duration(i+1)*10*second))
	}
	if err := rdb.ConfigResetStat(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	run(sender, readEnds(reader(15), 0))
	if stats := rdb.Info(t.Context(), "commandstats").Val(); strings.Contains(stats, "cmdstat_hgetall") {
		t.Error("somebody looked at all of them, though the longest lease was another one's")
	}
	run(sender, readEnds(reader(29), 0))
	if got := state(t, rdb); !strings.HasSuffix(got, ", 290 s") {
		t.Errorf("once the one with the longest lease has left: got %s, want 290 s", got[len(got)-10:])
	}
}

// A key that is no lock is an error, and stays.
func TestForeignKeyStays(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, append(Verbs(), rlock.Verbs()...)...)
	if err := rdb.Set(t.Context(), key, "theirs", 0).Err(); err != nil {
		t.Fatal(err)
	}
	for i, op := range []script.Op{
		read(a, second), readSideOf.Renew(key, a, second), readEnds(a, 0), readEnds(a, 1), write(aw, second), writeSideOf.Renew(key, aw, second), writeEnds(aw, 0),
		readSideOf.Force(key, "PUBLISH"), writeSideOf.Force(key, "PUBLISH"), readSideOf.Holder(key), readSideOf.Inspect(key, a),
	} {
		if answer := run(sender, op); !strings.HasPrefix(answer, "WRONGTYPE") {
			t.Errorf("operation %d: got %q, want WRONGTYPE", i+1, answer)
		}
	}
	if got := rdb.Get(t.Context(), key).Val(); got != "theirs" {
		t.Errorf("got %q, want it as it was", got)
	}
}

// Without memory nobody gets in, and all others can leave and be renewed.
func TestOutOfMemory(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, append(Verbs(), rlock.Verbs()...)...)
	for _, op := range []script.Op{read(a, 30*second), readSideOf.Acquire(key, a, 30*second, 1), read(b, 30*second)} {
		run(sender, op)
	}
	if err := rdb.ConfigSet(t.Context(), "maxmemory", "1").Err(); err != nil {
		t.Fatal(err)
	}
	for i, s := range []step{
		{read(java, second), "OOM", ""},
		{readSideOf.Renew(key, a, 60*second), "1 60000", "read a=2/60 b=1/30, 60 s"},
		{readEnds(a, 1), "1 1", "read a=1/60 b=1/30, 60 s"},
		{readEnds(a, 0), "1 0", "read b=1/30, 30 s"},
		{readEnds(b, 0), "1 0", "-"},
		{write(aw, second), "OOM", ""},
	} {
		answer := run(sender, s.op.(script.Op))
		if !scripts.Same(answer, s.answer) {
			t.Errorf("step %d: got answer %q, want %q", i+1, answer, s.answer)
		}
		if got := state(t, rdb); s.state != "" && got != s.state {
			t.Errorf("step %d: got state %q, want %q", i+1, got, s.state)
		}
	}
}
