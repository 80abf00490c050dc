package fencedlock

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	key    = "order:7"
	second = time.Second
	me     = "0198f000-0000-7000-8000-000000000001:42"
	you    = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac:42"
	heir   = "0198f000-0000-7000-8000-000000000001:43"
)

// A step is one script, or a command of the test's own, and what must come of it. An answer is without its token; a token is none,
// that of the clock, the same as before, or the next one. Where an answer has one, it is the one that Redis keeps.
type step struct {
	op     any // a script.Op, or a command's words
	answer string
	state  string
	token  string
}

const (
	none  = "none"
	clock = "clock"
	same  = "same"
	next  = "next"
)

// TestScripts is the table of scripts: run on miniredis and on a real server alike.
func TestScripts(t *testing.T) {
	d := driver{}
	token := keys.Token(key)
	for name, steps := range map[string][]step{
		"each owner has a larger token, and the last one stays": {
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", clock},
			{d.Release(key, me, 0, "PUBLISH"), "1 0", "-", same},
			{d.Acquire(key, you, 30*second, 0), "1 1", you + "=1", clock},
			{d.Acquire(key, me, 30*second, 0), "0", you + "=1", same},
		},
		"a copy and a re-entry have the token of the first": {
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", clock},
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", same},
			{d.Acquire(key, me, 30*second, 1), "1 2", me + "=2", same},
		},
		"it counts on where the last token is ahead of the clock": {
			{"SET " + token + " 9000000000000000", "", "-", none},
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", next},
		},
		"a duplicate has the same token, even the largest": {
			{"SET " + token + " 9223372036854775806", "", "-", none},
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", next},
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", same},
		},
		"it goes by the clock where Java has begun at 1": {
			{"SET " + token + " 1", "", "-", none},
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", clock},
		},
		"a token that was lost under a hold is replaced": {
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", clock},
			{"DEL " + token, "", me + "=1", none},
			{d.Acquire(key, me, 30*second, 1), "1 2", me + "=2", clock},
		},
		"taken up, the lock has a new token": {
			{d.Acquire(key, me, 30*second, 0), "1 1", me + "=1", clock},
			{d.PassOn(key, me, heir, 30*second, true, ""), "1 -1", heir + "=1", same},
			{d.TakeUp(key, me, you, 30*second, ""), "-1 0", heir + "=1", same},
			{d.TakeUp(key, heir, you, 30*second, ""), "1 1", you + "=1", clock},
			{d.TakeUp(key, heir, you, 30*second, ""), "1 1", you + "=1", same},
			{d.TakeUp(key, heir, me, 30*second, ""), "-1 0", you + "=1", same},
		},
		"re-entry of a hold that is gone takes nothing": {
			{d.Acquire(key, me, 30*second, 1), "-1 0", "-", none},
			{d.Acquire(key, you, 30*second, 0), "1 1", you + "=1", clock},
			{d.Acquire(key, me, 30*second, 1), "-1 0", you + "=1", same},
		},
		"nonsense is refused before the first write": {
			{op(acquire, key, "0", me, "0", "0", "", "", ""), "ERR lease", "-", none},
			{op(acquire, key, "1000", me, "0", "-1", "", "", ""), "ERR retention", "-", none},
			{op(acquire, key, "1000", me, "0", "", "", "", ""), "ERR retention", "-", none},
			{"SET " + token + " theirs", "", "-", none},
			{d.Acquire(key, me, 30*second, 0), "ERR token is not an integer", "-", none},
		},
	} {
		t.Run(name, func(t *testing.T) {
			redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) { walk(t, rdb, steps) })
		})
	}
}

func walk(t *testing.T, rdb *redis.Client, steps []step) {
	ctx := t.Context()
	sender := script.NewSender(rdb, script.NewProgram(append(Verbs(), rlock.Verbs()...)...))
	defer sender.Close()
	before := int64(0)
	for i, s := range steps {
		now, err := rdb.Time(ctx).Result()
		if err != nil {
			t.Fatal(err)
		}
		answer, answered := "", int64(0)
		switch o := s.op.(type) {
		case string:
			var words []any
			for _, word := range strings.Fields(o) {
				words = append(words, word)
			}
			if err := rdb.Do(ctx, words...).Err(); err != nil {
				t.Fatal(err)
			}
		case script.Op:
			call := sender.Start(o)
			<-call.Done
			a := call.Replies[0]
			if len(a.Values) == 3 {
				if answered, err = strconv.ParseInt(a.Values[2].(string), 10, 64); err != nil {
					t.Fatal(err)
				}
				a.Values = a.Values[:2]
			}
			answer = strings.Trim(fmt.Sprint(a.Values), "[]")
			if a.Err != nil {
				answer = a.Err.Error()
			}
		}
		if !strings.HasPrefix(answer, s.answer) {
			t.Errorf("step %d: got answer %q, want %q", i+1, answer, s.answer)
		}
		state := "-"
		for owner, count := range rdb.HGetAll(ctx, key).Val() {
			state = owner + "=" + count
		}
		if state != s.state {
			t.Errorf("step %d: got state %q, want %q", i+1, state, s.state)
		}
		token, _ := strconv.ParseInt(rdb.Get(ctx, keys.Token(key)).Val(), 10, 64)
		right := map[string]bool{none: true, clock: token >= now.UnixMicro() && token > before, same: token == before, next: token == before+1}[s.token]
		if !right || answered != 0 && answered != token {
			t.Errorf("step %d: got token %d, answered %d, after %d; want %s", i+1, token, answered, before, s.token)
		}
		before = token
	}
}

// The last token is kept for as long as it is said, from the last acquisition on.
func TestRetention(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := script.NewSender(rdb, script.NewProgram(append(Verbs(), rlock.Verbs()...)...))
	defer sender.Close()
	for _, c := range []struct{ retention, want time.Duration }{{time.Minute, time.Minute}, {0, time.Minute}, {time.Hour, time.Hour}} {
		d := driver{retention: script.Milliseconds(c.retention)}
		call := sender.Start(d.Acquire(key, me, second, 0))
		<-call.Done
		if err := call.Replies[0].Err; err != nil {
			t.Fatal(err)
		}
		if ttl := rdb.PTTL(t.Context(), keys.Token(key)).Val(); ttl > c.want || ttl < c.want-second {
			t.Errorf("retention %v: got a TTL of %v, want %v", c.retention, ttl, c.want)
		}
	}
}
