package semaphore

import (
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const key = "gpus"

// The permits of a semaphore belong to an owner and a number, those of a permit semaphore to ids: those of a, b and c.
const (
	a1, a2 = "a:1/1", "a:1/2"
	b1, b2 = "b/5:1/1", "b/5:1/2" // ids that people give clients may look like this
)

var (
	a = strings.Repeat("aa", idLength)
	b = strings.Repeat("bb", idLength)
	c = strings.Repeat("cc", idLength)
)

type publish struct{}

func (publish) Command() string { return "PUBLISH" }

func of(initial int) countDriver {
	return countDriver{permits{initial: initial, publishMode: publish{}}}
}
func withIDs(initial int) idDriver {
	return idDriver{permits{initial: initial, publishMode: publish{}}}
}

// A step is one script, or a command of the test's own, and what must come of it: the answer, and the permits in Redis: how many are
// free, who has some, and for how many seconds.
type step struct {
	op     any // a script.Op, or a command's words
	answer string
	state  string
}

func sets(n int, receipt string) script.Op {
	return setOp(key, keys.PermitHolders(key), n, 0, 1, setIfAbsent, "PUBLISH", keys.Receipt(key, receipt))
}

func setsIDs(n int, receipt string) script.Op {
	return setOp(key, keys.PermitTimeouts(key), n, 0, 0, setIfAbsent, "PUBLISH", keys.Receipt(key, receipt))
}

func adds(n int, receipt string) script.Op {
	return setOp(key, keys.PermitHolders(key), n, 0, 1, addToExisting, "PUBLISH", keys.Receipt(key, receipt))
}

func ends(owner string) script.Op    { return of(0).Release(key, owner, 0, "PUBLISH") }
func endsIDs(owner string) script.Op { return withIDs(0).Release(key, owner, 0, "PUBLISH") }

// dead has a holder's lease be over.
func dead(holder string) string   { return "ZADD " + keys.PermitHolders(key) + " 1 " + holder }
func deadID(id string) string     { return "ZADD " + keys.PermitTimeouts(key) + " 1 " + string(must(id)) }
func must(id string) (raw []byte) { raw, _ = hex.DecodeString(id); return raw }

// TestScripts is the table of scripts: run on miniredis and on a real server alike.
func TestScripts(t *testing.T) {
	for name, steps := range map[string][]step{
		"an acquire reports the size on request": {
			{sets(3, "1"), "1 1", "3"},
			{of(9).op(key, a2, 30*second, acquireAndGetSize, "PUBLISH"), "1 1 0 3", "1 a:1/2=30"},
			{of(9).op(key, b2, 30*second, acquireAndGetSize, "PUBLISH"), "0 30000 0 3", "1 a:1/2=30"},
			{of(9).op(key, "c:1/4", 30*second, acquireAndGetSize, "PUBLISH"), "0 30000 2 3", "1 a:1/2=30"},
		},
		"permits are taken and given back, once each": {
			{of(0).Acquire(key, a1, 30*second, 0), "0 -2", "-"},
			{sets(3, "1"), "1 1", "3"},
			{sets(3, "1"), "1 1", "3"},
			{sets(5, "2"), "1 0", "3"},
			{of(0).Acquire(key, a2, 30*second, 0), "1 1", "1 a:1/2=30"},
			{of(0).Acquire(key, a2, 30*second, 0), "1 1", "1 a:1/2=30"},
			{of(0).Acquire(key, b2, 30*second, 0), "0 30000", "1 a:1/2=30"},
			{of(0).Acquire(key, b1, 50*second, 0), "1 0", "0 a:1/2=30 b/5:1/1=50"},
			{ends(a2), "1 0", "2 b/5:1/1=50"},
			{ends(a2), "-1 0", "2 b/5:1/1=50"},
			{ends(b1), "1 0", "3"},
		},
		"a renewal lengthens, never shortens, and takes nothing": {
			{of(2).Acquire(key, a1, 30*second, 0), "1 1", "1 a:1/1=30"},
			{of(2).Renew(key, a1, 50*second), "1 50000", "1 a:1/1=50"},
			{of(2).Renew(key, a1, 30*second), "1 30000", "1 a:1/1=50"},
			{of(2).Renew(key, b1, 30*second), "-1 0", "1 a:1/1=50"},
		},
		"the dead give back what they had": {
			{of(3).Acquire(key, a2, 30*second, 0), "1 1", "1 a:1/2=30"},
			{dead(a2), "", "1 a:1/2=0"},
			{inspectOp(inspect, key, keys.PermitHolders(key)), "3 0", "1 a:1/2=0"},
			{of(3).Acquire(key, b2, 30*second, 0), "1 1", "1 b/5:1/2=30"},
			{of(3).Renew(key, a2, 30*second), "-1 0", "1 b/5:1/2=30"},
			{ends(a2), "-1 0", "1 b/5:1/2=30"},
		},
		"who renews looks after the dead too": {
			{of(3).Acquire(key, a2, 30*second, 0), "1 1", "1 a:1/2=30"},
			{of(3).Acquire(key, b1, 30*second, 0), "1 0", "0 a:1/2=30 b/5:1/1=30"},
			{dead(a2), "", "0 a:1/2=0 b/5:1/1=30"},
			{of(3).Renew(key, b1, 30*second), "1 30000", "2 b/5:1/1=30"},
		},
		"a hold that was lost and is set anew counts": {
			{of(3).Acquire(key, a2, 30*second, 0), "1 1", "1 a:1/2=30"},
			{"DEL " + key, "", "- a:1/2=30"},
			{of(3).Acquire(key, b2, 30*second, 0), "0 30000", "1 a:1/2=30"},
			{ends(a2), "1 0", "3"},
		},
		"of a deleted semaphore nothing is given back, nor renewed": {
			{of(3).Acquire(key, a1, 30*second, 0), "1 2", "2 a:1/1=30"},
			{of(3).Acquire(key, b1, 30*second, 0), "1 1", "1 a:1/1=30 b/5:1/1=30"},
			{"DEL " + key, "", "- a:1/1=30 b/5:1/1=30"},
			{ends(a1), "-1 0", "- b/5:1/1=30"},
			{of(3).Renew(key, b1, 30*second), "-1 0", "- b/5:1/1=30"},
		},
		"who was told that the semaphore is deleted counts until it gives back": {
			{of(3).Acquire(key, a1, 30*second, 0), "1 2", "2 a:1/1=30"},
			{"DEL " + key, "", "- a:1/1=30"},
			{of(3).Renew(key, a1, 30*second), "-1 0", "- a:1/1=30"}, // the answer is on its way
			{of(3).Acquire(key, b2, 30*second, 0), "1 0", "0 a:1/1=30 b/5:1/2=30"},
			{ends(a1), "1 0", "1 b/5:1/2=30"},
		},
		"permits are added and taken away, once a call": {
			{adds(2, "1"), "1 1", "2"},
			{adds(2, "1"), "1 1", "2"},
			{adds(-5, "2"), "1 1", "-3"},
			{of(9).Acquire(key, a1, 30*second, 0), "0 -1", "-3"},
			{adds(4, "3"), "1 1", "1"},
			{of(9).Acquire(key, a1, 30*second, 0), "1 0", "0 a:1/1=30"},
		},
		"permits that are added to a deleted semaphore do not come on top of those that are held": {
			{of(3).Acquire(key, a2, 30*second, 0), "1 1", "1 a:1/2=30"},
			{of(3).Acquire(key, b1, 30*second, 0), "1 0", "0 a:1/2=30 b/5:1/1=30"},
			{"DEL " + key, "", "- a:1/2=30 b/5:1/1=30"},
			{dead(b1), "", "- a:1/2=30 b/5:1/1=0"},
			{adds(3, "1"), "1 1", "1 a:1/2=30"},
			{ends(a2), "1 0", "3"},
		},
		"permits with ids are taken and given back, once each": {
			{withIDs(0).Acquire(key, a, 30*second, 0), "0 -2", "-"},
			{setsIDs(3, "1"), "1 1", "3"},
			{withIDs(0).Acquire(key, a+","+b, 30*second, 0), "1 1", "1 a=30 b=30"},
			{withIDs(0).Acquire(key, a+","+b, 30*second, 0), "1 1", "1 a=30 b=30"},
			{withIDs(0).Renew(key, a+","+b, 50*second), "1 50000", "1 a=50 b=50"},
			{endsIDs(a), "1 0", "2 b=50"},
			{withIDs(0).Renew(key, a+","+b, 50*second), "-1 0", "2 b=50"},
			{endsIDs(a + "," + b), "-1 1", "3"},
		},
		"the dead give back their ids": {
			{withIDs(3).Acquire(key, a+","+b, 30*second, 0), "1 1", "1 a=30 b=30"},
			{deadID(a), "", "1 a=0 b=30"},
			{inspectOp(permitsInspect, key, keys.PermitTimeouts(key)), "2 1", "1 a=0 b=30"},
			{withIDs(3).Acquire(key, c, 30*second, 0), "1 1", "1 b=30 c=30"},
		},
		"a size counts those that are held": {
			{withIDs(3).Acquire(key, a+","+b, 30*second, 0), "1 1", "1 a=30 b=30"},
			{sizeOp(key, 10, "PUBLISH", keys.Receipt(key, "size 10")), "1 0", "8 a=30 b=30"},
			{sizeOp(key, 1, "PUBLISH", keys.Receipt(key, "size 1")), "1 0", "-1 a=30 b=30"},
			{withIDs(3).Acquire(key, c, 30*second, 0), "0 30000", "-1 a=30 b=30"},
			{endsIDs(a + "," + b), "1 0", "1"},
		},
		"Java's permits without a lease are waited for by message": {
			{setsIDs(1, "1"), "1 1", "1"},
			{"DECR " + key, "", "0"},
			{"ZADD {gpus}:timeout 922337203685477 " + string(must(a)), "", "0 a=for ever"},
			{withIDs(0).Acquire(key, b, 30*second, 0), "0 -1", "0 a=for ever"},
		},
		"nonsense is refused before the first write": {
			{of(1).Acquire(key, a1, 0, 0), "ERR lease", "-"},
			{withIDs(1).Acquire(key, a, 0, 0), "ERR lease", "-"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
				sender := scripts.Open(t, rdb, Verbs()...)
				for i, s := range steps {
					answer := scripts.Step(t, rdb, sender, s.op)
					if !scripts.Same(answer, s.answer) {
						t.Errorf("step %d: got answer %q, want %q", i+1, answer, s.answer)
					}
					if got := state(t, rdb); got != s.state {
						t.Errorf("step %d: got state %q, want %q", i+1, got, s.state)
					}
				}
			})
		})
	}
}

func state(t *testing.T, rdb *redis.Client) string {
	ctx := t.Context()
	text := rdb.Get(ctx, key).Val()
	if text == "" {
		text = "-"
	}
	var holders []string
	for _, set := range []string{keys.PermitHolders(key), keys.PermitTimeouts(key)} {
		for _, z := range rdb.ZRangeWithScores(ctx, set, 0, -1).Val() {
			name := z.Member.(string)
			if set == keys.PermitTimeouts(key) {
				name = string(hex.EncodeToString([]byte(name))[0])
			}
			left := fmt.Sprint(max(0, 5*math.Ceil((time.Until(time.UnixMilli(int64(z.Score))).Seconds()-0.05)/5))) // in tens, of which some seconds may be over
			if z.Score > 1e14 {
				left = "for ever"
			}
			holders = append(holders, " "+name+"="+left)
		}
	}
	slices.Sort(holders)
	return text + strings.Join(holders, "")
}

// Whoever waits hears of free permits, and of nothing where there are none: at a negative number Redisson's listener would throw.
func TestMessages(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, Verbs()...)
	sub := rdb.Subscribe(t.Context(), "redisson_sc:{gpus}")
	defer sub.Close()
	if _, err := sub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, s := range []struct {
		op   any // as in step
		told string
	}{
		{sets(3, "1"), "3 "},
		{of(3).Acquire(key, a2, 30*second, 0), ""},
		{ends(a2), "3 "},
		{ends(a2), ""},
		{adds(-5, "2"), ""},
		{adds(1, "3"), ""},
		{adds(2, "4"), "1 "},
		{sizeOp(key, 7, "PUBLISH", keys.Receipt(key, "size 7")), "7 "},
		{"DEL " + key, ""},
		{of(3).Acquire(key, a1, 30*second, 0), "2 "}, // creates the semaphore
		{"DEL " + key + " " + keys.PermitHolders(key), ""},
		{withIDs(3).Acquire(key, a, 30*second, 0), "2 "},
	} {
		scripts.Step(t, rdb, sender, s.op)
		if err := rdb.Publish(t.Context(), "redisson_sc:{gpus}", "end").Err(); err != nil {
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
			told += m.Payload + " "
		}
		if told != s.told {
			t.Errorf("step %d: told %q, want %q", i+1, told, s.told)
		}
	}
}

// What is free by the look of it is had at once, however many dead holders there are.
func TestThousandsAreDead(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, Verbs()...)
	const n = 20_000
	ctx := t.Context()
	var holders, ids []redis.Z
	for i := range n {
		holders = append(holders, redis.Z{Score: 1, Member: fmt.Sprintf("a:%d/1", i)})
		ids = append(ids, redis.Z{Score: 1, Member: fmt.Sprintf("%016d", i)})
	}
	for name, c := range map[string]struct {
		dead    []redis.Z
		key     string
		look    script.Op
		acquire script.Op
	}{
		"semaphore": {holders, keys.PermitHolders(key), inspectOp(inspect, key, keys.PermitHolders(key)), of(0).Acquire(key, fmt.Sprintf("b:1/%d", n), 30*second, 0)},
		"permits":   {ids, keys.PermitTimeouts(key), inspectOp(permitsInspect, key, keys.PermitTimeouts(key)), withIDs(0).Acquire(key, strings.Repeat(a+",", 999)+a, 30*second, 0)},
	} {
		if err := rdb.FlushAll(ctx).Err(); err != nil {
			t.Fatal(err)
		}
		if err := rdb.ZAdd(ctx, c.key, c.dead...).Err(); err != nil {
			t.Fatal(err)
		}
		if err := rdb.Set(ctx, key, 0, 0).Err(); err != nil {
			t.Fatal(err)
		}
		if got := scripts.Run(sender, c.look); got != fmt.Sprint(n, " 0") {
			t.Errorf("%s: got %s free and held, want %d", name, got, n)
		}
		if got := scripts.Run(sender, c.acquire); !strings.HasPrefix(got, "1 ") {
			t.Errorf("%s: one attempt for many: got %s", name, got)
		}
	}
}

// Without memory nobody gets permits, and all others can keep theirs and give them back.
func TestOutOfMemory(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, Verbs()...)
	scripts.Run(sender, of(3).Acquire(key, a1, 30*second, 0))
	scripts.Run(sender, withIDs(3).Acquire("seats", a, 30*second, 0))
	if err := rdb.ConfigSet(t.Context(), "maxmemory", "1").Err(); err != nil {
		t.Fatal(err)
	}
	for i, s := range []step{
		{of(3).Acquire(key, b1, second, 0), "OOM", ""},
		{withIDs(3).Acquire("seats", b, second, 0), "OOM", ""},
		{of(3).Renew(key, a1, 60*second), "1 60000", ""},
		{withIDs(3).Renew("seats", a, 60*second), "1 60000", ""},
		{ends(a1), "1 0", ""},
		{withIDs(3).Release("seats", a, 0, "PUBLISH"), "1 0", ""},
	} {
		if answer := scripts.Run(sender, s.op.(script.Op)); !scripts.Same(answer, s.answer) {
			t.Errorf("step %d: got answer %q, want %q", i+1, answer, s.answer)
		}
	}
}
