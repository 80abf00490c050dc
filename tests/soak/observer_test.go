package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// The cases are the dispatcher's replies to a single operation, to one that fails, and to
// a list of operations.
func TestRepliesAreDecodedForEachOperation(t *testing.T) {
	for _, c := range []struct {
		reply any
		list  bool
		want  string // the numbers or the error of each operation
	}{
		{int64(2), false, "[1 2]"},
		{[]any{int64(0), int64(5)}, false, "[0 5]"},
		{"WRONGTYPE", false, "[] WRONGTYPE"},
		{[]any{int64(1), []any{int64(0), int64(5)}, "WRONGTYPE"}, true, "[1 1], [0 5], [] WRONGTYPE"},
		{nil, true, ""},
	} {
		got := ""
		for i, a := range splitReplies(c.reply, c.list) {
			numbers, text := decodeReply(a)
			if i > 0 {
				got += ", "
			}
			got += fmt.Sprint(numbers)
			if text != "" {
				got += " " + text
			}
		}
		if got != c.want {
			t.Errorf("%v: got %s, want %s", c.reply, got, c.want)
		}
	}
}

// The commands are written as the library sends them. Each operation is shown with its
// verb, lock, owner and the position of its reply.
func TestCommandsAreDecodedIntoOperations(t *testing.T) {
	for _, c := range []struct{ words, want string }{
		{"evalsha sha 1 a 30000 o:1 0 rlock.acquire", "rlock.acquire a o:1 0/0"},
		{"evalsha sha 1 a acquire PUBLISH 1 0  1/1/c 5 0 -1 rlock.acquire 30000 o:1 0 advisory.queue",
			"rlock.acquire a o:1 0/0"},
		{"evalsha sha 1 a rlock.undo acquire PUBLISH 1 0  1/1/c 5 0 -1 rlock.acquire 30000 o:1 0 advisory.member",
			"rlock.acquire a o:1 0/0"},
		{"evalsha sha 1 a release PUBLISH 1 0   0 0 0 rlock.release o:1 0 PUBLISH c advisory.queue",
			"rlock.release a o:1 0/0"},
		{"evalsha sha 1 a leave PUBLISH 1 0 a 1/1/c 0 0 0  advisory.queue", "advisory.leave a 1/1/c 0/0"},
		{"evalsha sha 2 s h check PUBLISH 1 1  2/1/c 0 0 -1  advisory.queue", "advisory.check s 2/1/c 0/0"},
		{"evalsha sha 2 s h semaphore.acquire 30000 o:1/2 0 0 PUBLISH c  advisory.guard", "semaphore.acquire s o:1/2 0/0"},
		{"restore a 30000 o:1", "rlock.acquire a o:1 0/0"},
		{"evalsha sha 3 t q z o:1 PUBLISH c 30000 15000 0 0 1 fairlock.acquire", "fairlock.acquire t o:1 0/0"},
		{"evalsha sha 2 a k 30000 o:1 0 0    fencedlock.acquire", "fencedlock.acquire a o:1 0/0"},
		{"evalsha sha 1 a 30000 o:1 o:0 PUBLISH c  rlock.take_up", "rlock.take_up a o:1 0/0"},
		{"evalsha sha 1 a o:1 o:2 30000 most PUBLISH c  rlock.pass_on", "rlock.pass_on a o:1 0/0"},
		{"evalsha sha 3 a k w 30000 o:1 0 o:2:write 5000 rwlock.read", "rwlock.acquire reads a o:1 0/0"},
		{"evalsha sha 2 a k 30000 o:1 rwlock.read_renew", "rwlock.renew reads a o:1 0/0"},
		{"evalsha sha 2 a k o:1 0 PUBLISH c rwlock.read_release", "rwlock.release reads a o:1 0/0"},
		{"evalsha sha 2 a w 30000 o:2:write 0 2000 rwlock.write", "rwlock.acquire a o:2:write 0/0"},
		{"evalsha sha 2 a w o:2:write 0 PUBLISH c rwlock.write_release", "rwlock.release a o:2:write 0/0"},
		{"evalsha sha 3 t q z o:1 PUBLISH c held fairlock.release", "fairlock.release t o:1 0/0"},
		{"evalsha sha 2 s h 30000 o:1/2 0 0 PUBLISH c  semaphore.acquire", "semaphore.acquire s o:1/2 0/0"},
		{"evalsha sha 2 s h 30000 o:1/2 0 1 PUBLISH c  semaphore.acquire", "semaphore.renew s o:1/2 0/0"},
		{"evalsha sha 2 s h 0123456789abcdefghijklmnopqrstuv PUBLISH c 0  permits.release",
			"permits.release s 30313233343536373839616263646566,6768696a6b6c6d6e6f70717273747576 0/0"},
		{"evalsha sha 2 a b 2 30000 o:1 0 30000 o:2 0 rlock.acquire_all",
			"rlock.acquire a o:1 0/1, rlock.acquire b o:2 0/2"},
		{"evalsha sha 2 a b rlock.acquire rlock.undo 1 3 30000 o:1 0 rlock.acquire rlock.undo 1 3 30000 o:2 1 all",
			"rlock.acquire a o:1 0/1, rlock.acquire b o:2 0/2"},
		{"eval text 2 a b 2 o:1 0 PUBLISH c o:2 0 PUBLISH c rlock.release_each",
			"rlock.release a o:1 0/1, rlock.release b o:2 0/2"},
		{"evalsha sha 4 a b c d rlock.release_each 2 9 2 o:1 0 PUBLISH c o:2 0 PUBLISH c rlock.renew 1 2 30000 o:3 rlock.release 1 4 o:4 1 PUBLISH c ",
			"rlock.release a o:1 0/1, rlock.release b o:2 0/2, rlock.renew c o:3 1/0, rlock.release d o:4 2/0"},
	} {
		var got []string
		for _, e := range decodeCommand(strings.Split(c.words, " ")) {
			if e.Lease != 0 && e.Lease != 30*second {
				t.Errorf("%s: got the lease %d, want 0 or 30 s", c.words, e.Lease)
			}
			if e.Reads {
				e.Verb += " reads"
			}
			got = append(got, fmt.Sprintf("%s %s %s %d/%d", e.Verb, e.Lock, e.Owner, e.replyIndex, e.part))
		}
		if all := strings.Join(got, ", "); all != c.want {
			t.Errorf("%s: got %s, want %s", c.words, all, c.want)
		}
	}
}

// One script runs two operations. Each gets its own result from a list, and both get a
// single success or error. If the second is refused, the first counts as rolled back.
func TestABatchReplyIsSplitAmongItsParts(t *testing.T) {
	for _, c := range []struct {
		reply any
		want  string
	}{
		{[]any{int64(0), int64(1), []any{int64(1), int64(7), int64(8)}}, "[1 1] , [1 7 8] "},
		{[]any{int64(2), []any{int64(0), int64(5)}}, "[] " + errRolledBack + ", [0 5] "},
		{int64(1), "[1 1] , [1 1] "},
		{"WRONGTYPE", "[] WRONGTYPE, [] WRONGTYPE"},
	} {
		one, why := decodeReplyPart(c.reply, 1)
		two, whyTwo := decodeReplyPart(c.reply, 2)
		if got := fmt.Sprint(one, " ", why, ", ", two, " ", whyTwo); got != c.want {
			t.Errorf("%v: got %q, want %q", c.reply, got, c.want)
		}
	}
}

// When a pipeline times out, go-redis also sets the error on the commands whose replies
// it has read. The library uses those replies, so the history must have them. Only a
// command with an empty reply is recorded with an unknown outcome.
func TestAReplyBeforeAPipelineFailedIsRecorded(t *testing.T) {
	events := observed(t, func(o *observer) {
		for _, reply := range []any{int64(1), "OK", []any{int64(1), int64(1)}, nil, "", []any(nil)} {
			cmd := redis.NewCmd(t.Context(), "evalsha")
			cmd.SetVal(reply)
			o.afterReply([]event{{Lock: "a"}}, cmd, os.ErrDeadlineExceeded, confirmation{})
		}
	})
	var unknown []bool
	for _, e := range events {
		unknown = append(unknown, e.Unknown)
	}
	if want := []bool{false, false, false, true, true, true}; !slices.Equal(unknown, want) {
		t.Errorf("got unknown outcomes %v, want %v", unknown, want)
	}
}

// The stall check recognizes a pipeline by the call time of its operations.
func TestTheOperationsOfAPipelineHaveOneCallTime(t *testing.T) {
	events := observed(t, func(o *observer) {
		send := o.hook().ProcessPipelineHook(func(context.Context, []redis.Cmder) error { return nil })
		if err := send(t.Context(), []redis.Cmder{
			redis.NewCmd(t.Context(), "restore", "a", 30000, "o:1"),
			redis.NewCmd(t.Context(), "restore", "b", 30000, "o:2"),
		}); err != nil {
			t.Fatal(err)
		}
	})
	if len(events) != 2 || events[0].Call != events[1].Call {
		t.Errorf("got %+v, want two operations with the same call time", events)
	}
}

// observed returns the events that an observer records while use runs.
func observed(t *testing.T, use func(*observer)) (events []event) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "history")
	history, err := openRecorder(path)
	if err != nil {
		t.Fatal(err)
	}
	use(&observer{recorder: history})
	if err := history.close(); err != nil {
		t.Fatal(err)
	}
	lines, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(lines) {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	return events
}

// The advisory queue appends its status to the reply of a lock's script. Each case shows
// the script's own numbers, the status (position, length, resting) and the error text.
func TestTheQueueStatusIsSplitFromAReply(t *testing.T) {
	for _, c := range []struct {
		reply []any
		want  string
	}{
		{[]any{1, 1, 0, 2, 0, 0, 77, 5, 1}, "[1 1] {0 2 false} "},
		{[]any{0, 0, 0, 2, 4, 0, 600, 77, 5, 0}, "[0 0 0] {2 4 false} "},
		{[]any{0, 900, 1, 1, 1, 900, 77, 5, 0}, "[0 900] {1 1 true} "},
		{[]any{0, 90, -1, "NOPERM", 0, 0, 0, 0, 0}, "[0 90] {-1 0 false} "},
		{nil, "[] {0 0 false} WRONGTYPE"},
	} {
		var reply any = "WRONGTYPE"
		for i, value := range c.reply {
			if n, ok := value.(int); ok {
				c.reply[i] = int64(n)
			}
			reply = c.reply
		}
		numbers, status, text := decodeQueuedReply(reply)
		if got := fmt.Sprint(numbers, " ", status, " ", text); got != c.want {
			t.Errorf("%v: got %q, want %q", reply, got, c.want)
		}
	}
}

// replied returns a command that has the given reply or error.
func replied(t *testing.T, reply any, args ...any) redis.Cmder {
	cmd := redis.NewCmd(t.Context(), args...)
	if err, failed := reply.(error); failed {
		cmd.SetErr(err)
	} else {
		cmd.SetVal(reply)
	}
	return cmd
}

// witnessReplying returns a witness with its reply. The times are in milliseconds.
func witnessReplying(t *testing.T, marker string, age int64, epoch string, graceLeft int64) redis.Cmder {
	return replied(t, []any{int64(1), "id", int64(0), int64(0), age, epoch, graceLeft, "", int64(0), int64(0)},
		"eval", "source", 1, marker, "request")
}

// The observer trusts a renewal if the witness and WAIT confirm it in the same pipeline.
// A grant also needs a marker that is older than the recovery delay.
func TestASuccessIsTrustedOnlyWithTheWitnessAndWait(t *testing.T) {
	witness := func(age int64) redis.Cmder {
		return witnessReplying(t, recoveryMarker+":3", age, "", 0)
	}
	wait := func(reply any) redis.Cmder { return replied(t, reply, "wait", 1, 150) }
	o := &observer{acks: 1, delay: 2 * time.Second}
	for name, c := range map[string]struct {
		after          []redis.Cmder
		grant, renewal bool // whether they are trusted
	}{
		"confirmed":      {[]redis.Cmder{witness(2001), wait(int64(1))}, true, true},
		"young marker":   {[]redis.Cmder{witness(1999), wait(int64(2))}, false, true},
		"no marker":      {[]redis.Cmder{witness(-1), wait(int64(1))}, false, true},
		"no replica":     {[]redis.Cmder{witness(2001), wait(int64(0))}, false, false},
		"demoted":        {[]redis.Cmder{witness(2001), wait(errors.New("UNBLOCKED"))}, false, false},
		"WAIT elsewhere": {[]redis.Cmder{witness(2001)}, false, false},
		"no witness":     {[]redis.Cmder{wait(int64(1))}, false, false},
	} {
		v := o.confirmationOf(nil, append([]redis.Cmder{replied(t, int64(1), "evalsha")}, c.after...)...)
		for verb, want := range map[string]bool{"rlock.acquire": c.grant, "rlock.renew": c.renewal} {
			op := event{Verb: verb, Lease: second, Reply: []int64{1, 1}}
			if o.markUntrusted(&op, v); (op.Untrusted == "") != want {
				t.Errorf("%s, %s: got the reason for distrust %q, want trusted: %v", name, verb, op.Untrusted, want)
			}
		}
	}
}

// A multi lock's atomic acquire may yield to an earlier waiter of a free lock.
func TestAPartOfABatchCanYield(t *testing.T) {
	var part []any
	for _, n := range []int64{0, 0, 0, 2, 3, 0, 600, 1, 1, 0} {
		part = append(part, n)
	}
	var e event
	if e.Reply, e.queueStatus, e.Err = decodeQueuedReply(replyPart([]any{int64(1), part}, 1)); !e.yielded() {
		t.Errorf("got %+v, want an acquire that yielded", e)
	}
}
