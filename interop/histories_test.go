package interop

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/interop/mutations"
)

// "scripts/interop.sh -run Histories -histories 10m" is a long run. With -seed it begins with the history that has failed.
var (
	historiesTime = flag.Duration("histories", 4*time.Second, "how long the random histories of each kind go on")
	historiesSeed = flag.Uint64("seed", 0, "seed of the first random history; 0 for any")
)

// A historyKind is a kind of lock with what happens in its histories.
type historyKind struct {
	name      string
	verbs     []*script.Script
	play      func(*history)
	mutations []mutations.Script
}

var historyKinds = []historyKind{readWriteHistories, semaphoreHistories, permitHistories}

// historiesAtOnce of a kind are played, each in a database of its own: they mostly wait for answers.
const historiesAtOnce = 4

// Random histories of owners that share a name: some run our scripts, as the driver sends them, and some Redisson's own. A third of our
// calls are executed twice, time moves on, and processes die.
func TestHistories(t *testing.T) {
	for _, k := range historyKinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			seed := *historiesSeed
			if seed == 0 {
				seed = uint64(time.Now().UnixNano())
			}
			t.Logf("seed %d", seed)
			server, happened := redistest.Start(t), new(happenings)
			t.Cleanup(func() { results.note("%s%s", t.Name(), happened) })
			for db := range historiesAtOnce {
				t.Run(fmt.Sprint("database ", db), func(t *testing.T) {
					t.Parallel()
					if fault := k.histories(t, server, db, k.verbs, seed+uint64(db)<<32, *historiesTime, happened); fault != "" {
						t.Error(fault)
					}
				})
			}
			for i, bug := range k.mutations {
				t.Run("mutation: "+bug.Name, func(t *testing.T) {
					t.Parallel()
					mutated, err := bug.Apply(k.verbs)
					if err != nil {
						t.Fatal(err)
					}
					if k.histories(t, server, historiesAtOnce+i, mutated, seed, time.Minute, new(happenings)) == "" {
						t.Error("not found within a minute")
					}
				})
			}
		})
	}
}

// histories plays one after the other, for so long or until something is wrong.
func (k historyKind) histories(t *testing.T, server *redistest.Server, db int, verbs []*script.Script, seed uint64, limit time.Duration, happened *happenings) (fault string) {
	rdb := server.Client(t, func(o *redis.Options) { o.DB = db })
	sender := script.NewSender(rdb, script.NewProgram(verbs...))
	defer sender.Close()
	for end := time.Now().Add(limit); fault == "" && time.Now().Before(end); seed++ {
		if err := rdb.FlushDB(t.Context()).Err(); err != nil {
			return err.Error()
		}
		h := &history{ctx: t.Context(), seed: seed, random: rand.New(rand.NewPCG(seed, 0)), rdb: rdb, sender: sender, happenings: happened}
		fault = h.played(k.play)
		happened.add("histories")
	}
	return fault
}

// happenings are counted for the log.
type happenings struct {
	mu     sync.Mutex
	counts map[string]int
}

func (h *happenings) add(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts == nil {
		h.counts = map[string]int{}
	}
	h.counts[what]++
}

func (h *happenings) String() (text string) {
	for _, what := range slices.Sorted(maps.Keys(h.counts)) {
		text += fmt.Sprintf(", %s: %d", what, h.counts[what])
	}
	return text
}

// A history is one of them. Its time is virtual: it moves on by pass alone, which shortens all TTLs.
type history struct {
	*happenings
	ctx    context.Context
	seed   uint64
	random *rand.Rand
	rdb    *redis.Client // of a database that has nothing else
	sender *script.Sender
	now    time.Duration
	lines  []string

	moments []string // sorted sets whose scores are moments, ms since 1970
}

// blur is more than a history ever takes of real time. What ends, ends within a step of pass, and nothing else ends within blur of one:
// so it is always known whether a lease has run out, however slow the machine is. Leases are long for that.
const blur = 10 * time.Second

func (h *history) lease() time.Duration { return time.Duration(100+h.random.IntN(1000)) * time.Second }

// lasts tells whether what ends then has not ended yet.
func (h *history) lasts(until time.Duration) bool { return until > h.now+blur }

// never is the score of what has no end.
const never = 922337203685477

// pass lets so much time pass, and some more if that is close to an end.
func (h *history) pass(d time.Duration) {
	lefts, sets := map[string]time.Duration{}, map[string][]redis.Z{}
	for _, set := range h.moments {
		all, err := h.rdb.ZRangeWithScores(h.ctx, set, 0, -1).Result()
		h.fine(err)
		for _, z := range all {
			if z.Score < never {
				sets[set] = append(sets[set], z)
				lefts[set+" "+z.Member.(string)] = time.Duration(z.Score)*time.Millisecond - h.clock()
			}
		}
	}
	ends := slices.Collect(maps.Values(lefts))
	clear(lefts)
	for key, left := range each(h, h.keys(), redis.Pipeliner.PTTL) {
		if left > 0 {
			lefts[key] = left
			ends = append(ends, left)
		}
	}
	slices.Sort(ends)
	for _, end := range ends {
		if end > d && end <= d+2*blur {
			d = end
		}
	}
	each(h, slices.Collect(maps.Keys(lefts)), func(p redis.Pipeliner, ctx context.Context, key string) *redis.BoolCmd {
		return p.PExpire(ctx, key, lefts[key]-d) // one that is over is deleted
	})
	for set, all := range sets {
		for i := range all {
			all[i].Score -= float64(d.Milliseconds())
		}
		h.fine(h.rdb.ZAdd(h.ctx, set, all...).Err())
	}
	h.now += d
	h.note("%v pass", d)
}

// clock is the time of day, by which moments are told.
func (h *history) clock() time.Duration {
	return time.Duration(time.Now().UnixMilli()) * time.Millisecond
}

func (h *history) keys() []string {
	keys, err := h.rdb.Keys(h.ctx, "*").Result()
	h.fine(err)
	slices.Sort(keys)
	return keys
}

// ours runs one operation of the library, and every third one twice: that must change nothing, and answer the same, but that a release
// may say the second time that there is nothing to release.
func (h *history) ours(op script.Op) []int64 {
	got := h.send(op)
	if h.random.IntN(3) > 0 {
		return got
	}
	h.add("executed twice")
	before := h.kept()
	again := h.send(op)
	if after := h.kept(); !maps.Equal(before, after) {
		h.wrong("%s, executed twice, changed %q to %q", op.Script.Name, before, after)
	}
	gone := got[0] == 1 && got[1] == 0 && again[0] == -1 ||
		got[0] == -1 && again[0] == -1 && again[1] >= got[1] && strings.HasSuffix(op.Script.Name, ".release") // of several permits some were gone, now all are
	if !gone && (again[0] != got[0] || again[1] > got[1] || again[1] < got[1]-blur.Milliseconds()) {
		h.wrong("%s, executed twice, answered %d and then %d", op.Script.Name, got, again)
	}
	return got
}

func (h *history) send(op script.Op) []int64 {
	call := h.sender.Start(op)
	<-call.Done
	numbers, err := call.Replies[0].Ints(len(call.Replies[0].Values))
	if err != nil {
		h.wrong("%s %q %v: %v", op.Script.Name, op.Keys, op.Args, err)
	}
	h.note("  %s %v: %d", op.Script.Name, op.Args, numbers)
	return numbers
}

// theirs runs a script of Redisson's. Its nil is no number.
func (h *history) theirs(s *redis.Script, keys []string, args ...any) (number int64, isNumber bool) {
	number, isNumber = h.answerOf(s, keys, args...).(int64)
	return number, isNumber
}

func (h *history) answerOf(s *redis.Script, keys []string, args ...any) any {
	got, err := s.Run(h.ctx, h.rdb, keys, args...).Result()
	if err != redis.Nil {
		h.fine(err)
	}
	h.note("  Redisson's %q: %v", args, got)
	return got
}

// kept is all that is in Redis, without the TTLs and moments.
func (h *history) kept() map[string]string {
	kept := each(h, slices.DeleteFunc(h.keys(), func(key string) bool { return slices.Contains(h.moments, key) }), redis.Pipeliner.Dump)
	sorted := func(members []string, err error) string {
		h.fine(err)
		slices.Sort(members)
		return fmt.Sprintf("%q", members)
	}
	for key, dump := range kept {
		if strings.HasPrefix(dump, "\x02") { // a set in a table, which Redis puts in another order while it grows or shrinks
			kept[key] = sorted(h.rdb.SMembers(h.ctx, key).Result())
		}
	}
	for _, set := range h.moments {
		kept[set] = sorted(h.rdb.ZRange(h.ctx, set, 0, -1).Result())
	}
	return kept
}

// each asks something about each key, in one go.
func each[T any, C interface{ Result() (T, error) }](h *history, keys []string, ask func(redis.Pipeliner, context.Context, string) C) map[string]T {
	pipe, asked, answers := h.rdb.Pipeline(), map[string]C{}, map[string]T{}
	for _, key := range keys {
		asked[key] = ask(pipe, h.ctx, key)
	}
	_, err := pipe.Exec(h.ctx)
	h.fine(err)
	for key, c := range asked {
		answers[key], _ = c.Result() // Exec has told of errors
	}
	return answers
}

func (h *history) note(format string, args ...any) {
	h.lines = append(h.lines, fmt.Sprintf("%5.0f s  ", h.now.Seconds())+fmt.Sprintf(format, args...))
}

func (h *history) fine(err error) {
	if err != nil {
		h.wrong("%v", err)
	}
}

// wrong ends the history.
func (h *history) wrong(format string, args ...any) {
	panic(historyFault(fmt.Sprintf("%s\n%s\nto play it again: scripts/interop.sh -run Histories -seed %d",
		strings.Join(h.lines, "\n"), fmt.Sprintf(format, args...), h.seed)))
}

type historyFault string

// played tells what was wrong, or nothing.
func (h *history) played(play func(*history)) (fault string) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case historyFault:
			fault = string(cause)
		default:
			panic(cause)
		}
	}()
	play(h)
	return ""
}
