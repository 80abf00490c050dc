package latch

import (
	"fmt"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const key = "run"

// does is an operation of the call that has that receipt. A round that it begins has the same number.
func does(verb *script.Script, receipt string, arg any) script.Op {
	op := driver{}.op(verb, key, "PUBLISH", keys.Receipt(key, receipt), arg)
	op.Args[3] = receipt
	return op
}

// TestScripts is the table of scripts: run on miniredis and on a real server alike. Each step has the answer, what is told, and the
// count and round after it.
func TestScripts(t *testing.T) {
	type step struct {
		op                   script.Op
		answer, told, counts string
	}
	for name, steps := range map[string][]step{
		"each call counts once, however often it is executed": {
			{does(set, "1", 2), "1 1", "1", "2 1"},
			{does(set, "1", 2), "1 1", "", "2 1"},
			{does(set, "2", 5), "1 0", "", "2 1"},
			{does(countDown, "3", ""), "1 1", "", "1 1"},
			{does(countDown, "3", ""), "1 1", "", "1 1"},
			{does(countDown, "4", ""), "1 0", "0", "0 4"},
			{does(countDown, "4", ""), "1 0", "", "0 4"},
			{does(countDown, "5", ""), "1 0", "", "0 4"},
		},
		"a copy that comes late leaves the next round alone": {
			{does(set, "1", 1), "1 1", "1", "1 1"},
			{does(countDown, "2", ""), "1 0", "0", "0 2"},
			{does(set, "3", 1), "1 1", "1", "1 3"},
			{does(countDown, "2", ""), "1 0", "", "1 3"},
		},
		"each work counts once, as long as the latch is above 0": {
			{does(set, "1", 2), "1 1", "1", "2 1"},
			{does(countDown, "2", "a"), "1 1", "", "1 1"},
			{does(countDown, "3", "a"), "1 1", "", "1 1"},
			{does(countDown, "4", "b"), "1 0", "0", "0 4"},
			{does(set, "5", 2), "1 1", "1", "2 5"},
			{does(countDown, "6", "a"), "1 1", "", "1 5"},
		},
		"whoever waits goes on when it is deleted": {
			{does(remove, "1", ""), "1 0", "", "0 0"},
			{does(set, "2", 2), "1 1", "1", "2 2"},
			{does(remove, "3", ""), "1 1", "0", "0 3"},
			{does(remove, "3", ""), "1 1", "", "0 3"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
				sender := scripts.Open(t, rdb, Verbs()...)
				channel := keys.LatchChannel(key, false)
				sub := rdb.Subscribe(t.Context(), channel)
				defer sub.Close()
				if _, err := sub.Receive(t.Context()); err != nil {
					t.Fatal(err)
				}
				for i, s := range steps {
					answer := scripts.Run(sender, s.op)
					if err := rdb.Publish(t.Context(), channel, "end").Err(); err != nil {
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
					if counts := scripts.Run(sender, driver{}.inspectOp(key, 0)); answer != s.answer || told != s.told || counts != s.counts+" -1" {
						t.Errorf("step %d: got %q, told %q, count and round %q; want %q, %q, %q", i+1, answer, told, counts, s.answer, s.told, s.counts)
					}
				}
			})
		})
	}
}

// Without memory it is counted down, and opened.
func TestOutOfMemory(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sender := scripts.Open(t, rdb, Verbs()...)
	scripts.Run(sender, does(set, "1", 2))
	if err := rdb.ConfigSet(t.Context(), "maxmemory", "1").Err(); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"1 1", "1 0"} {
		if got := scripts.Run(sender, does(countDown, fmt.Sprint(i+2), "")); got != want {
			t.Errorf("count down %d: got %s, want %s", i+1, got, want)
		}
	}
}

// A channel is Redisson's, unless a cluster would have it elsewhere than the latch.
func TestChannels(t *testing.T) {
	for _, c := range []struct {
		name    string
		cluster bool
		want    string
	}{
		{"run", false, "redisson_countdownlatch__channel__{run}"},
		{"run", true, "redisson_countdownlatch__channel__{run}"},
		{"a{b}", false, "redisson_countdownlatch__channel__{a{b}}"},
		{"a{b}", true, "holdfast_latch:a{b}"},
	} {
		if got := keys.LatchChannel(c.name, c.cluster); got != c.want {
			t.Errorf("of %s: got %s, want %s", c.name, got, c.want)
		}
	}
}
