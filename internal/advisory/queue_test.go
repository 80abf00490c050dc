package advisory_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
)

// The queue is tested around a minimal semaphore, whose key is the number of free permits.
var (
	take = script.New("take", `
if tonumber(redis.call('GET', KEYS[1])) < tonumber(ARGV[1]) then return {0, -1} end
return {1, redis.call('DECRBY', KEYS[1], ARGV[1])}`)
	give = script.New("give", `return {1, redis.call('INCRBY', KEYS[1], ARGV[1])}`)
)

const key, holders = "gpus", "{gpus}:holders"

// A fixture is a semaphore without free permits, in virtual time. Its waiters are named by
// their entries, such as "2/1/a" for a waiter that needs 2 permits and listens on "a".
type fixture struct {
	*testing.T
	rdb    *redis.Client
	sender *script.Sender
	queue  advisory.Queue
	sub    *redis.PubSub
}

// withFixture runs test with subscribers on the channels "a", "b" and "c".
func withFixture(t *testing.T, test func(f *fixture)) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		f := &fixture{
			T: t, rdb: rdb, sender: scripts.Open(t, rdb, append(advisory.Scripts(), take, give)...),
			queue: advisory.Queue{Key: key, Counted: true, Publish: "PUBLISH", CountsReceivers: true},
			sub:   rdb.Subscribe(t.Context(), "a", "b", "c", "end"),
		}
		defer f.sub.Close()
		f.command("SET", key, 0)
		f.wantMessages("")
		test(f)
	})
}

func (f *fixture) command(args ...any) {
	f.Helper()
	if err := f.rdb.Do(f.Context(), args...).Err(); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) run(op script.Op) script.Reply {
	f.Helper()
	call := f.sender.Start(op)
	<-call.Done
	if err := call.Replies[0].Err; err != nil {
		f.Fatal(err)
	}
	return call.Replies[0]
}

func takeOp(entry string) script.Op {
	demand, _, _ := strings.Cut(entry, "/")
	return script.Op{Script: take, Keys: []string{key, holders}, Args: []any{demand}}
}

func (f *fixture) acquire(w advisory.Waiter) (acquired bool, status advisory.Status) {
	f.Helper()
	inner, status := advisory.SplitReply(f.run(f.queue.Acquire(takeOp(w.Entry), w)))
	return inner.Values[0] == int64(1), status
}

// join makes each waiter attempt in turn, and returns the status of the last one.
func (f *fixture) join(restIf advisory.RestCondition, entries ...string) (status advisory.Status) {
	f.Helper()
	for _, entry := range entries {
		var acquired bool
		if acquired, status = f.acquire(advisory.Waiter{Entry: entry, RestIf: restIf}); acquired || status.Err != nil {
			f.Fatalf("%s: got acquired %v and error %v, want it to wait", entry, acquired, status.Err)
		}
	}
	return status
}

func (f *fixture) check(entry string, restIf advisory.RestCondition) advisory.Status {
	f.Helper()
	_, status := advisory.SplitReply(f.run(f.queue.Check(advisory.Waiter{Entry: entry, RestIf: restIf}, holders)))
	return status
}

func (f *fixture) release(n int) {
	f.Helper()
	f.run(f.queue.Release(script.Op{Script: give, Keys: []string{key}, Args: []any{n}}))
}

// wantMessages checks the messages since its previous call, such as "a:turn b:next".
func (f *fixture) wantMessages(want string) {
	f.Helper()
	f.command("PUBLISH", "end", "")
	var got []string
	for {
		m, err := f.sub.ReceiveMessage(f.Context())
		if err != nil {
			f.Fatal(err)
		}
		if m.Channel == "end" {
			break
		}
		got = append(got, m.Channel+":"+m.Payload)
	}
	if got := strings.Join(got, " "); got != want {
		f.Errorf("got messages %q, want %q", got, want)
	}
}

// wantQueue checks the entries in order, each with what is left of its lease to the nearest
// 20 ms, such as "1/1/a=400ms".
func (f *fixture) wantQueue(want string) {
	f.Helper()
	var got []string
	for _, entry := range f.rdb.ZRange(f.Context(), keys.AdvisoryQueue(key), 0, -1).Val() {
		expiry := time.UnixMilli(int64(f.rdb.ZScore(f.Context(), keys.AdvisoryTimeouts(key), entry).Val()))
		got = append(got, fmt.Sprint(entry, "=", time.Until(expiry).Round(20*time.Millisecond)))
	}
	if got := strings.Join(got, " "); got != want {
		f.Errorf("got queue %q, want %q", got, want)
	}
}

func (f *fixture) wantDue(status advisory.Status, want time.Duration) {
	f.Helper()
	if got := status.Due.Round(10 * time.Millisecond); got != want || status.Err != nil {
		f.Errorf("got an attempt due in %v and error %v, want %v", got, status.Err, want)
	}
}

// A repeated attempt keeps a waiter's place. A newcomer that has already waited a second
// becomes the head. When it is late and leaves, the waiter that is the head again gets a
// "next" message. The leases are 21s for a resting entry and 1.02s for others.
func TestEntriesAreOrderedByTheStartOfTheirWait(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.NeverRest, "1/1/a", "1/1/b", "1/1/a")
		f.wantQueue("1/1/a=21s 1/1/b=1.02s")
		if _, status := f.acquire(advisory.Waiter{Entry: "1/1/c", Waited: time.Second}); status.Position != advisory.First || status.Length != 3 {
			f.Errorf("got %+v, want the first of 3", status)
		}
		f.acquire(advisory.Waiter{Entry: "1/1/c", Late: true})
		f.wantQueue("1/1/a=21s 1/1/b=1.02s")
		f.wantMessages("a:next")
	})
}

// A release of 3 permits offers turns to the first two waiters, which get 400ms to
// respond and may acquire in any order. The third cannot take their permits, and gets a
// "next" message once both have acquired.
func TestAReleaseOffersTurnsToTheWaitersThatFit(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.NeverRest, "1/1/a", "2/1/b", "1/1/c")
		f.release(3)
		f.wantMessages("a:turn b:turn")
		f.wantQueue("1/1/a=400ms 2/1/b=400ms 1/1/c=1.02s")

		f.join(advisory.NeverRest, "1/1/c") // it would fit, but the permits are needed
		if acquired, _ := f.acquire(advisory.Waiter{Entry: "2/1/b"}); !acquired {
			f.Error("got no permits for the second waiter, want them before the first has responded")
		}
		f.wantMessages("")
		f.acquire(advisory.Waiter{Entry: "1/1/a"})
		f.wantMessages("c:next")
	})
}

// The first two waiters have no subscriber, so the release offers their turns to the next
// ones and shortens the dead entries to 100ms. The live waiters do not wake each other,
// are due when the dead entries expire, and can acquire then.
func TestAnOfferWithoutAReceiverMovesOn(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.NeverRest, "2/1/gone", "2/2/gone", "1/1/a", "1/1/b", "1/1/c")
		f.release(2)
		f.wantMessages("a:turn b:turn")
		f.wantQueue("2/1/gone=100ms 2/2/gone=100ms 1/1/a=400ms 1/1/b=400ms 1/1/c=1.02s")
		f.wantDue(f.join(advisory.NeverRest, "1/1/a", "1/1/b"), 100*time.Millisecond)
		f.wantMessages("") // they do not wake each other

		time.Sleep(100 * time.Millisecond)
		if acquired, _ := f.acquire(advisory.Waiter{Entry: "1/1/a"}); !acquired {
			f.Error("got no permit, want one once the dead waiters have expired")
		}
	})
}

// On a cluster, PUBLISH does not count the subscribers of other nodes, so a waiter
// without a receiver may be alive and keeps its turn.
func TestAnOfferWaitsIfReceiversAreNotCounted(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.queue.CountsReceivers = false
		f.join(advisory.NeverRest, "1/1/elsewhere", "1/1/a")
		f.release(1)
		f.wantMessages("")
		f.wantQueue("1/1/elsewhere=400ms 1/1/a=1.02s")
	})
}

// A resting waiter checks its entry rarely. It may rest only if the head has not changed
// since its last check and no permit is free.
func TestWaitersRestOnlyWhileTheQueueStandsStill(t *testing.T) {
	withFixture(t, func(f *fixture) {
		status := f.join(advisory.NeverRest, "1/1/a", "1/1/b", "1/1/c")
		f.run(f.queue.Leave("1/1/a"))
		if status = f.check("1/1/c", status.Unchanged()); status.Resting {
			f.Error("got a resting waiter after the head has changed, want it to follow")
		}
		if status = f.check("1/1/c", status.Unchanged()); !status.Resting {
			f.Error("got a following waiter behind the same head, want it to rest")
		}
		f.wantQueue("1/1/b=1.02s 1/1/c=21s")

		f.command("SET", key, 1)
		if f.check("1/1/c", advisory.AlwaysRest).Resting {
			f.Error("got a resting waiter while a permit is free, want it to follow")
		}
	})
}

// A resting waiter checks every 5s. Its lease of 21s runs down until the third check
// restores it, and no check makes an attempt due. Once the checks stop, the queue's keys
// expire.
func TestEveryThirdCheckRenewsARestingEntry(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.command("ZADD", holders, time.Now().Add(time.Hour).UnixMilli(), "holder")
		f.join(advisory.AlwaysRest, "1/1/a")
		for _, want := range []string{"16s", "11s", "21s", "16s"} {
			time.Sleep(advisory.RestInterval - 3*redistest.RoundTrip)
			if status := f.check("1/1/a", advisory.AlwaysRest); !status.Resting || status.Due != advisory.RestLease {
				f.Errorf("got %+v, want a resting entry without an attempt due", status)
			}
			f.wantQueue("1/1/a=" + want)
		}
		f.command("DEL", holders)
		time.Sleep(advisory.RestLease)
		if left := f.rdb.Keys(f.Context(), "*").Val(); !slices.Equal(left, []string{key}) {
			f.Errorf("got keys %v, want only the semaphore", left)
		}
	})
}

// Resting entries have long leases. A release that frees too little for all of them sends
// nothing. Once one fits, each gets a turn and 400ms to respond (100ms without a
// subscriber), so that a dead head cannot keep the permits reserved.
func TestAllRestingWaitersAreNotifiedOnceOneFits(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.AlwaysRest, "3/1/a", "2/1/gone", "2/1/b")
		f.release(1)
		f.wantMessages("")
		f.release(1) // reserved for the head, if that is alive
		f.wantMessages("a:turn b:turn")
		f.wantQueue("3/1/a=400ms 2/1/gone=100ms 2/1/b=400ms")
	})
}

// A check by a waiter without an entry reports that it is not queued. A check by the head
// while a permit is free makes an attempt due immediately, but leaves the permit free.
func TestACheckAcquiresNothingAndCreatesNoEntry(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.NeverRest, "1/1/a")
		if status := f.check("1/1/b", advisory.AlwaysRest); status.Position != advisory.NotQueued {
			f.Errorf("got %+v for a waiter that has left, want it not queued", status)
		}
		f.command("SET", key, 1)
		f.wantDue(f.check("1/1/a", advisory.AlwaysRest), 0)
		f.wantQueue("1/1/a=1.02s")
		if got := f.rdb.Get(f.Context(), key).Val(); got != "1" {
			f.Errorf("got %s free permits, want 1", got)
		}
	})
}

// No notification announces an expired lease, so the head and resting waiters are due at
// its end. Other waiters rely on the head.
func TestAnAttemptIsDueWhenALeaseEnds(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.command("ZADD", holders, time.Now().Add(10*time.Second).UnixMilli(), "holder")
		f.wantDue(f.join(advisory.NeverRest, "1/1/a"), 10*time.Second)
		f.wantDue(f.join(advisory.AlwaysRest, "1/1/b"), 10*time.Second+advisory.HeadDelay)
		f.wantDue(f.join(advisory.NeverRest, "1/1/c"), advisory.RestLease) // the head's concern
	})
}

// The head needs 3 permits while 2 are free. Depending on how long it has waited, a later
// request for 1 either waits for the rest of the reservation or, in a pause, acquires.
// The reservations last 5s, 10s and 20s, and each is followed by a pause of a quarter of
// its length.
func TestReservationsAlternateWithPauses(t *testing.T) {
	for waited, left := range map[time.Duration]time.Duration{
		0: 5 * time.Second, 4 * time.Second: time.Second,
		5 * time.Second: 0, 6 * time.Second: 0,
		7 * time.Second: 9250 * time.Millisecond, 17 * time.Second: 0, 19 * time.Second: 19750 * time.Millisecond,
	} {
		t.Run(waited.String(), func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.command("SET", key, 2)
				f.acquire(advisory.Waiter{Entry: "3/1/a", Waited: waited})
				acquired, status := f.acquire(advisory.Waiter{Entry: "1/1/b"})
				if acquired != (left == 0) {
					f.Errorf("got acquired %v, want that only in a pause", acquired)
				}
				f.wantDue(status, left)
			})
		})
	}
}

// The head acquires while the waiters behind it need 2 and 3 permits. Its status reports
// 5 reserved permits, and how long the head has waited.
func TestAnAcquireReportsThePermitsThatTheQueueNeeds(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.NeverRest, "1/1/a", "2/1/b", "3/1/c")
		time.Sleep(500 * time.Millisecond)
		f.release(10)
		_, status := f.acquire(advisory.Waiter{Entry: "1/1/a"})
		if status.Reserved != 5 || status.HeadWaited.Round(10*time.Millisecond) != 500*time.Millisecond {
			f.Errorf("got %+v, want 5 permits for a head that has waited 500 ms", status)
		}
	})
}

// While a waiter is queued, Guard replies "0 0 3" (there is a queue) although a permit is
// free. Once the waiter has left, Guard runs the acquire, which succeeds.
func TestGuardMakesNoAttemptWhileThereIsAQueue(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(advisory.NeverRest, "2/1/a")
		f.command("SET", key, 1)
		for _, want := range []string{"0 0 3", "1 0"} {
			if got := scripts.Run(f.sender, advisory.Guard(takeOp("1/1/b"))); got != want {
				f.Errorf("got %q, want %q", got, want)
			}
			f.run(f.queue.Leave("2/1/a"))
		}
	})
}

// The queue's key has another type. Acquires and releases still work, and the status has
// the error.
func TestTheInnerScriptDecidesAloneIfTheQueueFails(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.command("SET", keys.AdvisoryQueue(key), "another type")
		f.release(1)
		for _, want := range []bool{true, false} {
			acquired, status := f.acquire(advisory.Waiter{Entry: "1/1/a"})
			if acquired != want || status.Err == nil || !strings.Contains(status.Err.Error(), "WRONGTYPE") {
				f.Errorf("got acquired %v and error %v, want %v and WRONGTYPE", acquired, status.Err, want)
			}
		}
	})
}

func TestTheWrappersFindTheArgumentsThatGoBuilds(t *testing.T) {
	acquire := script.Op{Script: take.WithVariants(give, nil, nil), Keys: []string{key}, Args: []any{"first"}}
	queue, waiter := advisory.Queue{Key: key, Publish: "PUBLISH"}, advisory.Waiter{Entry: "1/1/a"}
	guarded, queued, member := advisory.Guard(acquire), queue.Acquire(acquire, waiter), queue.AcquireMember(acquire, waiter)
	scripts.WantPosition(t, guarded.Script, "innerArg", guarded, "take", "first")
	scripts.WantPosition(t, queued.Script, "innerArg", queued, "take", "first")

	undo, rollbackAndQueue := member.Script.Rollback, append([]any{"give"}, queued.Args...)
	scripts.WantPosition(t, member.Script, "rollbackArg", member, rollbackAndQueue...)
	scripts.WantPosition(t, undo, "rollbackArg", member, rollbackAndQueue...)
	scripts.WantPosition(t, undo, "actionArg", queued, "acquire")
	scripts.WantPosition(t, undo, "entryArg", queued, waiter.Entry)
	scripts.WantPosition(t, undo, "innerArg", queued, "take", "first")
}
