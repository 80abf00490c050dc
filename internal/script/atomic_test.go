package script

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// These scripts record their executions in the journal. take replies with the status that
// it is given, numeric replies {1, 7}, and failing gets WRONGTYPE after its write. undo
// is their Rollback.
var (
	take    = New("test.take", "redis.call('RPUSH', KEYS[1], 'take ' .. ARGV[1])\nreturn {tonumber(ARGV[2]), ARGV[1]}").WithVariants(undo, nil, nil)
	undo    = New("test.undo", "redis.call('RPUSH', KEYS[1], 'undo ' .. ARGV[1])\nreturn {0}")
	failing = New("test.failing", "redis.call('RPUSH', KEYS[1], 'fail ' .. ARGV[1])\nreturn redis.call('HGET', KEYS[1], 'x')").WithVariants(undo, nil, nil)

	numeric = New("test.numeric", "redis.call('RPUSH', KEYS[1], 'take ' .. ARGV[1])\nreturn {1, 7}").WithVariants(undo, nil, nil)

	atomicProgram = NewProgram(add, take, undo, failing, numeric)
)

// journal is the key of the list in which the scripts record their executions.
const journal = "{tag}journal"

// takeOp returns an operation that replies with status, which is "1" for success.
func takeOp(name, status string) Op { return op(take, journal, name, status) }
func failingOp(name string) Op      { return op(failing, journal, name) }
func numericOp(name string) Op      { return op(numeric, journal, name) }

// The members run in order. If one is busy or fails, the earlier ones are rolled back in
// reverse order. The result is the same alone and in a batch. A busy member keeps its
// reply and the others get ErrRolledBack, whereas an error reaches every member.
func TestAtomicRunsAllMembersOrRollsThemBack(t *testing.T) {
	for _, c := range []struct {
		name      string
		ops       []Op
		journaled []string
		members   []string // prefixes
	}{
		{"all succeed", []Op{takeOp("a", "1"), takeOp("b", "1"), takeOp("c", "1")},
			[]string{"take a", "take b", "take c"}, []string{"[1 a] <nil>", "[1 b] <nil>", "[1 c] <nil>"}},
		{"numeric and other replies", []Op{numericOp("a"), takeOp("b", "1"), numericOp("c")},
			[]string{"take a", "take b", "take c"}, []string{"[1 7] <nil>", "[1 b] <nil>", "[1 7] <nil>"}},
		{"equal numeric replies", []Op{numericOp("a"), numericOp("b"), numericOp("c")},
			[]string{"take a", "take b", "take c"}, []string{"[1 7] <nil>", "[1 7] <nil>", "[1 7] <nil>"}},
		{"members with numeric replies are rolled back", []Op{numericOp("a"), numericOp("b"), takeOp("c", "0")},
			[]string{"take a", "take b", "take c", "undo b", "undo a"}, []string{rolledBack, rolledBack, "[0 c] <nil>"}},
		{"a single member", []Op{takeOp("a", "1")}, []string{"take a"}, []string{"[1 a] <nil>"}},
		{"the first is busy", []Op{takeOp("a", "0"), takeOp("b", "1"), takeOp("c", "1")},
			[]string{"take a"}, []string{"[0 a] <nil>", rolledBack, rolledBack}},
		{"the last is unsuccessful", []Op{takeOp("a", "1"), takeOp("b", "1"), takeOp("c", "-1")},
			[]string{"take a", "take b", "take c", "undo b", "undo a"}, []string{rolledBack, rolledBack, "[-1 c] <nil>"}},
		{"the middle one is busy", []Op{takeOp("a", "1"), takeOp("b", "0"), takeOp("c", "1")},
			[]string{"take a", "take b", "undo a"}, []string{rolledBack, "[0 b] <nil>", rolledBack}},
		{"an error rolls back only the earlier members", []Op{takeOp("a", "1"), takeOp("b", "1"), failingOp("c"), takeOp("d", "1")},
			[]string{"take a", "take b", "fail c", "undo b", "undo a"}, []string{"[] WRONGTYPE", "[] WRONGTYPE", "[] WRONGTYPE", "[] WRONGTYPE"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
				s := newBatchingSender(rdb, atomicProgram)
				t.Cleanup(s.Close)
				alone := awaitReplies(t, s.Start(Atomic(c.ops)))
				wantMemberReplies(t, alone[0], c.members)
				wantJournal(t, rdb, c.journaled)

				// In a batch, each operation has its own keys, arguments and reply.
				batched := awaitReplies(t, s.Start(op(add, "{tag}n", "before"), Atomic(c.ops), Atomic(c.ops), op(add, "{tag}n", "after")))
				for i, want := range map[int]string{0: "[1 before] <nil>", 3: "[2 after] <nil>"} {
					if got := fmt.Sprint(batched[i].Values, " ", batched[i].Err); got != want {
						t.Errorf("operation %d: got %s, want %s", i+1, got, want)
					}
				}
				wantMemberReplies(t, batched[1], c.members)
				wantMemberReplies(t, batched[2], c.members)
				wantJournal(t, rdb, slices.Concat(c.journaled, c.journaled))
			})
		})
	}
}

// If every member replies {1, n} with the same n, that is the whole reply, which Redis
// writes faster than a list. Otherwise the reply is 0 followed by each member's reply,
// with {1, n} shortened to n.
func TestAtomicReturnsEqualNumericRepliesOnce(t *testing.T) {
	t.Parallel()
	onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
		s := newBatchingSender(rdb, atomicProgram)
		t.Cleanup(s.Close)
		for _, c := range []struct {
			ops  []Op
			want string
		}{
			{[]Op{numericOp("a"), numericOp("b")}, "[1 7]"},
			{[]Op{numericOp("a")}, "[1 7]"},
			{[]Op{numericOp("a"), takeOp("b", "1")}, "[0 7 [1 b]]"},
			{[]Op{takeOp("a", "1"), takeOp("a", "1")}, "[0 [1 a] [1 a]]"},
			{[]Op{takeOp("a", "1")}, "[0 [1 a]]"},
		} {
			if got := fmt.Sprint(awaitReplies(t, s.Start(Atomic(c.ops)))[0].Values); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		}
	})
}

const rolledBack = "rolled back"

// wantMemberReplies checks the replies to the members of an Atomic. Each element of want
// is rolledBack, or a prefix of the values and the error.
func wantMemberReplies(t *testing.T, reply Reply, want []string) {
	t.Helper()
	for i, member := range reply.Split(len(want)) {
		got := fmt.Sprint(member.Values, " ", member.Err)
		switch {
		case want[i] == rolledBack && !errors.Is(member.Err, ErrRolledBack):
			t.Errorf("member %d: got %s, want ErrRolledBack", i+1, got)
		case want[i] == rolledBack && ClassOf(member.Err) != NotExecuted:
			t.Errorf("member %d: got class %v, want NotExecuted", i+1, ClassOf(member.Err))
		case want[i] != rolledBack && (len(got) < len(want[i]) || got[:len(want[i])] != want[i]):
			t.Errorf("member %d: got %s, want %s", i+1, got, want[i])
		}
	}
}

// wantJournal checks the entries of the journal, and then empties it.
func wantJournal(t *testing.T, rdb redis.UniversalClient, want []string) {
	t.Helper()
	got, err := rdb.LRange(t.Context(), journal, 0, -1).Result()
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the journal: got %q, %v, want %q", got, err, want)
	}
	if err := rdb.Del(t.Context(), journal).Err(); err != nil {
		t.Fatal(err)
	}
}

// The second member fails before it writes. The first is rolled back, the third does not
// run, and the operation is refused.
func TestAtomicRollsBackIfAKeyHasTheWrongType(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		s := newBatchingSender(rdb, atomicProgram)
		t.Cleanup(s.Close)
		if err := rdb.Set(t.Context(), "{tag}text", "x", 0).Err(); err != nil {
			t.Fatal(err)
		}
		bad := op(take, "{tag}text", "b", "1")
		got := awaitReplies(t, s.Start(Atomic([]Op{takeOp("a", "1"), bad, takeOp("c", "1")})))[0]
		if ClassOf(got.Err) != Refused {
			t.Errorf("got %v, want WRONGTYPE", got.Err)
		}
		wantJournal(t, rdb, []string{"take a", "undo a"})
	})
}

// No member may appear to have succeeded or to have been rolled back. An error of the
// whole operation reaches every member.
func TestSplitFailsEveryMemberOfAMalformedReply(t *testing.T) {
	failure := errors.New("the operation failed")
	for _, reply := range []Reply{
		{Err: failure},
		{},
		{Values: []any{}},
		{Values: []any{"0"}},
		{Values: []any{int64(0), []any{int64(1)}}},
		{Values: []any{int64(3), []any{int64(1)}}},
		{Values: []any{int64(-1), []any{int64(1)}}},
		{Values: []any{int64(1)}},
		{Values: []any{int64(1), "7"}},
		{Values: []any{int64(2), int64(7)}},
		{Values: []any{int64(1), int64(7), int64(8)}},
		{Values: []any{int64(0), "a", "b"}},
		{Values: []any{int64(0), "WRONGTYPE a", int64(1)}},
		{Values: []any{int64(2), "WRONGTYPE b"}},
		{Values: []any{int64(1), []any{int64(1), int64(1)}}}, // the failed member reports success
	} {
		for i, member := range reply.Split(2) {
			if member.Err == nil || errors.Is(member.Err, ErrRolledBack) || reply.Err != nil && !errors.Is(member.Err, failure) {
				t.Errorf("member %d of %v: got %v, want the operation's error or an unexpected reply", i+1, reply, member)
			}
		}
	}
}

// A cluster refuses a whole batch of a plain client with CROSSSLOT. An Atomic within one
// slot still succeeds, one with members in two slots gets ErrSplit and is not executed,
// and a single member with keys in two slots is refused with an error that names its
// keys. The Topology remembers that slots matter.
func TestCrossSlotFailsOnlyAtomicsThatSpanSlots(t *testing.T) {
	t.Parallel()
	rdb := plainClientOfCluster(t)
	s := newBatchingSender(rdb, atomicProgram)
	t.Cleanup(s.Close)
	otherSlot := op(take, "{other}journal", "b", "1")
	twoSlots := takeOp("c", "1")
	twoSlots.Keys = append(twoSlots.Keys, "{other}queue")
	for range 2 { // before and after the first CROSSSLOT
		got := awaitReplies(t, s.Start(op(add, "elsewhere", ""), Atomic([]Op{takeOp("a", "1"), takeOp("a", "1")}), Atomic([]Op{takeOp("a", "1"), otherSlot}), Atomic([]Op{twoSlots})))
		wantMemberReplies(t, got[1], []string{"[1 a] <nil>", "[1 a] <nil>"})
		if err := got[2].Err; !errors.Is(err, ErrSplit) || ClassOf(err) != NotExecuted {
			t.Errorf("several slots: got %v of class %v, want ErrSplit", err, ClassOf(err))
		}
		if err := got[3].Err; ClassOf(err) != Refused || !strings.Contains(err.Error(), "{other}queue") || !strings.Contains(err.Error(), "CROSSSLOT") {
			t.Errorf("one lock in two slots: got %v of class %v, want a refusal that names its keys", err, ClassOf(err))
		}
		wantJournal(t, rdb, []string{"take a", "take a"})
	}
	if !s.Topology.UsesSlots() {
		t.Error("UsesSlots: got false, want true")
	}
}
