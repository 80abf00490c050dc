package script

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// release has a Batch variant, and acquire has an Atomic variant. All of them record
// their executions in the journal. An operation's first argument selects the reply.
var (
	releaseBatch = New("test.release_batch", `if ARGV[2] == 'replica' then return {err = "READONLY You can't write against a read only replica."} end
redis.call('RPUSH', KEYS[1], 'batch of ' .. ARGV[1])
local replies = {0}
for i = 1, tonumber(ARGV[1]) do
  redis.call('RPUSH', KEYS[i], 'release ' .. ARGV[2 * i] .. ARGV[2 * i + 1])
  replies[i + 1] = ({bad = 'WRONGTYPE bad', gone = {-1, 0}, text = {2, 'text'}})[ARGV[2 * i]] or 0
  if ARGV[2 * i] == 'omitted' then replies[i + 1] = nil end
  if ARGV[2 * i] == 'uniform' then return {1, 0} end
  if ARGV[2 * i] == 'atomic' then return {2, {0, 5}} end
end
return replies`)
	release = New("test.release", "redis.call('RPUSH', KEYS[1], 'release ' .. ARGV[1] .. ARGV[2])\nreturn {1, 0}").WithVariants(nil, nil, releaseBatch)

	acquireAtomic = New("test.acquire_atomic", "redis.call('RPUSH', KEYS[1], 'atomic of ' .. ARGV[1] .. ARGV[2] .. ARGV[3])\nif ARGV[3] == 'no' then return {2, {0, 5}} end\nreturn {0, 1, {1, 7, 8}}")
	acquire       = New("test.acquire", "redis.call('RPUSH', KEYS[1], 'acquire ' .. ARGV[1])\nreturn {1, 9}").WithVariants(release, acquireAtomic, nil)
)

// Several operations of one script use its Batch variant, and an Atomic of one script
// uses its Atomic variant. Each operation still gets its own reply. A single operation or
// an Atomic of different scripts uses no variant. A malformed reply of a Batch fails all
// of its operations, and READONLY fails the whole call.
func TestVariantsExecuteSeveralOperationsInOnePass(t *testing.T) {
	t.Parallel()
	releaseOp := func(what string) Op { return op(release, journal, what, "!") }
	added := op(add, "{tag}n", "x")
	const unexpected = "[] unexpected reply"
	for _, c := range []struct {
		name      string
		ops       []Op
		journaled []string
		replies   []string // prefixes
	}{
		{"a single operation", []Op{releaseOp("a")}, []string{"release a!"}, []string{"[1 0] <nil>"}},
		{"a single operation among other scripts", []Op{added, releaseOp("a"), added}, []string{"release a!"}, []string{"[1 x] <nil>", "[1 0] <nil>", "[2 x] <nil>"}},
		{"several operations", []Op{releaseOp("a"), releaseOp("b"), releaseOp("c")}, []string{"batch of 3", "release a!", "release b!", "release c!"},
			[]string{"[1 0] <nil>", "[1 0] <nil>", "[1 0] <nil>"}},
		{"several operations among other scripts", []Op{added, releaseOp("a"), added, releaseOp("b")}, []string{"batch of 2", "release a!", "release b!"},
			[]string{"[1 x] <nil>", "[1 0] <nil>", "[2 x] <nil>", "[1 0] <nil>"}},
		{"different replies", []Op{releaseOp("a"), releaseOp("bad"), releaseOp("gone"), releaseOp("text"), releaseOp("b")},
			[]string{"batch of 5", "release a!", "release bad!", "release gone!", "release text!", "release b!"},
			[]string{"[1 0] <nil>", "[] WRONGTYPE bad", "[-1 0] <nil>", "[2 text] <nil>", "[1 0] <nil>"}},
		{"a uniform reply", []Op{releaseOp("a"), added, releaseOp("uniform")}, []string{"batch of 2", "release a!", "release uniform!"},
			[]string{"[1 0] <nil>", "[1 x] <nil>", "[1 0] <nil>"}},
		{"too few replies fail the whole run", []Op{releaseOp("a"), releaseOp("omitted"), added}, []string{"batch of 2", "release a!", "release omitted!"},
			[]string{unexpected, unexpected, "[1 x] <nil>"}},
		{"a Batch must not reply like a failed Atomic", []Op{releaseOp("a"), releaseOp("atomic")}, []string{"batch of 2", "release a!", "release atomic!"}, []string{unexpected, unexpected}},
		{"a replica refuses the whole call", []Op{added, releaseOp("replica"), releaseOp("a")}, nil,
			[]string{"[] READONLY", "[] READONLY", "[] READONLY"}},
		{"an Atomic variant succeeds", []Op{added, Atomic([]Op{op(acquire, journal, "a"), op(acquire, journal, "b")})}, []string{"atomic of 2ab"},
			[]string{"[1 x] <nil>", "[0 1 [1 7 8]] <nil>"}},
		{"an Atomic variant fails", []Op{Atomic([]Op{op(acquire, journal, "a"), op(acquire, journal, "no")})}, []string{"atomic of 2ano"}, []string{"[2 [0 5]] <nil>"}},
		{"an Atomic of different scripts uses no variant", []Op{Atomic([]Op{op(acquire, journal, "a"), op(take, journal, "b", "1")})}, []string{"acquire a", "take b"},
			[]string{"[0 9 [1 b]] <nil>"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
				s := newBatchingSender(rdb, NewProgram(add, take, release, releaseBatch, acquire, acquireAtomic))
				t.Cleanup(s.Close)
				for i, reply := range awaitReplies(t, s.Start(c.ops...)) {
					if got := fmt.Sprint(reply.Values, " ", reply.Err); !strings.HasPrefix(got, c.replies[i]) {
						t.Errorf("operation %d: got %s, want %s", i+1, got, c.replies[i])
					}
				}
				wantJournal(t, rdb, c.journaled)
			})
		})
	}
}

// The call that gets CROSSSLOT is resent one operation at a time. In the next call, the
// operations of one slot use the Batch variant again.
func TestTheBatchVariantIsUsedPerSlotAfterCrossSlot(t *testing.T) {
	t.Parallel()
	rdb := plainClientOfCluster(t)
	s := newBatchingSender(rdb, NewProgram(add, release, releaseBatch))
	t.Cleanup(s.Close)
	call := []Op{op(release, journal, "a", ""), op(release, "{other}journal", "b", ""), op(release, journal, "c", ""), op(add, "elsewhere", "x")}
	for _, journaled := range [][]string{{"release a", "release c"}, {"batch of 2", "release a", "release c"}} { // before and after the first CROSSSLOT
		for i, reply := range awaitReplies(t, s.Start(call...)) {
			if _, err := reply.Ints(1); err != nil {
				t.Errorf("operation %d: got %v, want success", i+1, err)
			}
		}
		wantJournal(t, rdb, journaled)
		if got := rdb.LRange(context.Background(), "{other}journal", 0, -1).Val(); !slices.Equal(got, []string{"release b"}) {
			t.Errorf("the other slot's journal: got %q, want one release", got)
		}
		rdb.Del(context.Background(), "{other}journal")
	}
}

// A plain client sends an Atomic variant with keys in two slots to a cluster node. The
// operation fails with ErrSplit, of class NotExecuted.
func TestAnAtomicVariantInSeveralSlotsGetsErrSplit(t *testing.T) {
	t.Parallel()
	s := newBatchingSender(plainClientOfCluster(t), NewProgram(acquire, acquireAtomic))
	t.Cleanup(s.Close)
	got := awaitReplies(t, s.Start(Atomic([]Op{op(acquire, journal, "a"), op(acquire, "{other}journal", "b")})))[0]
	if !errors.Is(got.Err, ErrSplit) || ClassOf(got.Err) != NotExecuted {
		t.Errorf("got %v of class %v, want ErrSplit", got.Err, ClassOf(got.Err))
	}
}
