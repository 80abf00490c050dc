package fairlock

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// meter wraps a script so that it also returns its work: one for each command, plus the
// list elements that the command visits or returns.
const meter = `
local server, work = redis, 0
local function searched(list, element, fromBack, limit)
  local length = server.call('LLEN', list)
  local index = server.call('LPOS', list, element)
  return math.min(limit or length, not index and length or fromBack and length - index or index + 1)
end
local function metered(call)
  return function(name, ...)
    local args = {...}
    if name == 'LPOS' then
      work = work + searched(args[1], args[2], args[3] == 'RANK', args[#args - 1] == 'MAXLEN' and args[#args])
    elseif name == 'LREM' then
      work = work + searched(args[1], args[2] == 0 and '' or args[3], args[2] < 0)
    end
    local reply = call(name, ...)
    work = work + 1 + (type(reply) == 'table' and #reply or 0)
    return reply
  end
end
local redis = {call = metered(server.call), pcall = metered(server.pcall)}
local reply = (function() %s end)()
table.insert(reply, work)
return reply`

// A longQueue is a lock that a holds, with many waiters, on a server in virtual time.
type longQueue struct {
	fixture
	waiters []string
}

func withLongQueue(t *testing.T, test func(q *longQueue)) {
	redistest.Virtual(t, func(t *testing.T) {
		q := &longQueue{fixture: fixture{t, redistest.Start(t).Client(t)}}
		q.do("HSET", key, a, 1)
		q.do("PEXPIRE", key, 30000)
		test(q)
	})
}

// add appends n holdfast entries that expire after ttl, without running a script.
func (q *longQueue) add(n int, ttl time.Duration) {
	expiry := q.rdb.Time(q.ctx()).Val().Add(ttl).UnixMilli()
	push, scores := []any{"RPUSH", list}, []any{"ZADD", zset}
	for range n {
		owner := fmt.Sprintf("0198f000-0000-7000-8000-00000000000f:%d", len(q.waiters))
		q.waiters = append(q.waiters, owner)
		push, scores = append(push, owner), append(scores, expiry, owner)
	}
	q.do(push...)
	q.do(scores...)
}

// eval runs op and returns its reply and its work.
func (q *longQueue) eval(op script.Op) (reply []int64, work int64) {
	q.Helper()
	metered := redis.NewScript(fmt.Sprintf(meter, op.Script.Source))
	reply, err := metered.Run(q.ctx(), q.rdb, op.Keys, op.Args...).Int64Slice()
	if err != nil {
		q.Fatal(err)
	}
	return reply[:len(reply)-1], reply[len(reply)-1]
}

// wantExpiry checks when an entry expires, to the second.
func (q *longQueue) wantExpiry(owner string, want time.Duration) {
	q.Helper()
	score := q.rdb.ZScore(q.ctx(), zset, owner).Val()
	got := time.UnixMilli(int64(score)).Sub(q.rdb.Time(q.ctx()).Val())
	if got.Round(second) != want {
		q.Errorf("%s expires in %v, want %v", owner, got, want)
	}
}

func (q *longQueue) wantReply(op script.Op, want string) {
	q.Helper()
	if got := q.run(op); !sameReply(got, want) {
		q.Errorf("got reply %q, want %q", got, want)
	}
}

// With 10,000 waiters, with or without a Redisson waiter at the head, each operation
// returns its usual code and does at most 600 units of work, as counted by meter.
func TestWorkDoesNotGrowWithTheQueue(t *testing.T) {
	const n, limit = 10_000, 600
	for _, behindRedisson := range []bool{false, true} {
		withLongQueue(t, func(q *longQueue) {
			ttl := 15 * second
			if behindRedisson {
				addEntries(j, 330)(q.fixture)
				ttl = 330 * second
			}
			q.add(n, ttl)
			renewal := func(i int) script.Op { return renewEntryAfter(q.waiters[i], 0)(q.fixture) }
			for _, tt := range []struct {
				name string
				op   script.Op
				code int64
			}{
				{"join", waitingAttempt(b), 0},
				{"join again", waitingAttempt(b), 0},
				{"single attempt", singleAttempt(c), 0},
				{"renew in the front", renewal(100), 0},
				{"renew in the middle", renewal(n / 2), 0},
				{"renew without an entry", renewEntry(c), -1},
				{"leave near the front", releaseOp(q.waiters[20]), 1},
				{"leave near the back", releaseOp(q.waiters[n-20]), 1},
				{"leave again", releaseOp(q.waiters[n-20]), -1},
				{"release", releaseOp(a), 1},
				{"acquire", waitingAttempt(q.rdb.LIndex(q.ctx(), list, 0).Val()), 1},
			} {
				if reply, work := q.eval(tt.op); reply[0] != tt.code || work > limit {
					q.Errorf("%s, behind Redisson %v: got code %d and work %d, want %d and at most %d",
						tt.name, behindRedisson, reply[0], work, tt.code, limit)
				}
			}
		})
	}
}

// Waiters leave from the back, the middle and the front of 2,000 entries. Each release
// succeeds, and the other entries keep their order.
func TestAWaiterLeavesFromAnywhereInALongQueue(t *testing.T) {
	withLongQueue(t, func(q *longQueue) {
		q.add(2000, 15*second)
		for _, i := range []int{1999, 1900, 1500, 1000, 100, 10, 0} {
			q.wantReply(releaseOp(q.waiters[i]), "1 0")
			q.waiters = slices.Delete(q.waiters, i, i+1)
		}
		if got := q.rdb.LRange(q.ctx(), list, 0, -1).Val(); !slices.Equal(got, q.waiters) {
			q.Errorf("got %d entries, want the other %d in order", len(got), len(q.waiters))
		}
	})
}

// The scripts search only the first 128 entries, called the window. A waiter beyond it is
// not enqueued twice, can renew, and does not acquire a free lock. Once it is enqueued,
// its position is reported as 129.
func TestAWaiterBeyondTheWindowKeepsOneEntryAndWaitsForItsTurn(t *testing.T) {
	withLongQueue(t, func(q *longQueue) {
		q.add(200, 15*second)
		q.do("DEL", key)
		q.wantReply(waitingAttempt(b), "0 15000 201 201 0 1")
		q.wantReply(waitingAttempt(b), "0 15000 129 201 0 0")
		time.Sleep(5 * second)
		q.wantReply(renewEntry(b), "0 10000 129 201 0 0")
		q.wantExpiry(b, 15*second)
	})
}

// A waiter that has a score but no list entry cannot renew, and its next attempt enqueues
// it at the back. A waiter that has a list entry but no score is not enqueued again.
func TestOnlyTheListCountsIfOneKeyOfALongQueueWasLost(t *testing.T) {
	withLongQueue(t, func(q *longQueue) {
		addEntries(b, 15)(q.fixture)
		q.do("DEL", list)
		q.add(200, 15*second)
		q.wantReply(renewEntry(b), "-1 0 0 200 0 0")
		q.wantReply(waitingAttempt(b), "0 30000 201 201 0 1")
		q.do("ZREM", zset, b)
		q.wantReply(waitingAttempt(b), "0 30000 201 201 0 0")
	})
}

// An entry beyond the first 128 is extended by the quota (the wait time) of a Redisson
// waiter ahead, because Redisson will subtract it from the entry's score. Later entries
// inherit the extension, duplicates and renewals keep it, and a second Redisson waiter
// adds to it.
func TestAWaiterBeyondTheWindowAllowsForRedissonsQuotas(t *testing.T) {
	withLongQueue(t, func(q *longQueue) {
		q.add(200, 15*second)
		addEntries(j, 315)(q.fixture)
		q.wantReply(waitingAttempt(b), "0 315000 202 202 1 1")
		q.wantExpiry(b, 330*second)

		// The predecessors were renewed 4 s ago, and b just now.
		q.add(200, 326*second)
		q.wantReply(waitingAttempt(c), "0 326000 403 403 1 1")
		q.wantExpiry(c, 330*second)
		q.wantReply(waitingAttempt(c), "0 30000 129 403 1 0") // the first reply was lost
		time.Sleep(5 * second)
		q.eval(renewEntryAfter(c, 5)(q.fixture))
		q.wantExpiry(c, 330*second)

		// A second Redisson waiter adds its quota.
		addEntries(k, 630)(q.fixture)
		const last = "0198f000-0000-7000-8000-000000000003:1"
		q.eval(waitingAttempt(last))
		q.wantExpiry(last, 645*second)
	})
}

// One renewal cuts all 500 entries that have no Redisson waiter ahead to one waiter
// lease, 15 s, even those beyond the first 128. Entries behind a Redisson waiter keep
// their extended expiry.
func TestAllowancesAreCappedThroughoutALongQueue(t *testing.T) {
	withLongQueue(t, func(q *longQueue) {
		q.add(500, 300*second)
		addEntries(j, 600)(q.fixture)
		q.add(200, 615*second)
		q.eval(renewEntryAfter(q.waiters[699], 0)(q.fixture))
		q.wantExpiry(q.waiters[0], 15*second)
		q.wantExpiry(q.waiters[499], 15*second)
		q.wantExpiry(q.waiters[500], 615*second)
		q.wantExpiry(q.waiters[699], 615*second)
	})
}
