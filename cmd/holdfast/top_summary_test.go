package main

import (
	"fmt"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

// topOfLimiters returns a top with 3 held locks, 41 rate limiters whose names start with
// prefix, and the other statuses.
func topOfLimiters(prefix string, others ...lockstatus.Status) *top {
	lease := int64(25_000)
	for i := range 3 {
		holders := []lockstatus.Holder{{Owner: "a:1", Client: lockstatus.Client{Name: "billing", Host: "host-3.eu-west-1.example.com"}}}
		others = append(others, lockstatus.Status{Name: fmt.Sprint("lock:order:", 10441+i), Kind: "plain", Holders: holders, LeaseMS: &lease})
	}
	for i := range 41 {
		limiter := &lockstatus.Limiter{Rate: 100, IntervalMS: 60_000}
		others = append(others, lockstatus.Status{Name: fmt.Sprint(prefix, 1234+i), Kind: "ratelimiter", Limiter: limiter})
	}
	top := newTop(&redisConn{options: &options{}, label: "redis"}, "*")
	top.update(snapshot{statuses: others})
	return top
}

func TestTopCountsOnlyHeldLocksAsHeldAndListsThemFirst(t *testing.T) {
	top := topOfLimiters("api:",
		lockstatus.Status{Name: "gpus", Kind: "semaphore", Holders: []lockstatus.Holder{{Owner: "a:1"}}}, lockstatus.Status{Name: "ids", Kind: "permits"},
		lockstatus.Status{Name: "import", Kind: "latch"}, lockstatus.Status{Name: "export", Kind: "latch"}, lockstatus.Status{Name: "jobs", Kind: "fair"})
	wantMatch(t, "top", screenText(top), `^redis: 3 locks held, 1 reserved, 2 semaphores, 2 latches, 41 rate limiters\n`,
		`CHANGES\n(. lock:.*\n){3}  jobs .*\n  gpus .*\n  ids .*\n  export .*\n  import .*\n  api:1234 `)
}

func TestTopDoesNotClaimThatNoLockIsHeldWhenKindHidesThem(t *testing.T) {
	top := newTop(&redisConn{options: &options{}, label: "redis"}, "*")
	top.update(snapshot{})
	wantMatch(t, "no filter", screenText(top), `^redis: 0 locks held\n`)
	top.kinds = kindFilter{"latch"}
	wantMatch(t, "no match", screenText(top), `^redis --kind latch: none in use\n`)
	top.update(snapshot{statuses: []lockstatus.Status{{Name: "import", Kind: "latch"}}})
	wantMatch(t, "a match", screenText(top), `^redis --kind latch: 1 latch\n`)
}

func TestTopCountsNothingBeforeItsFirstScanEnds(t *testing.T) {
	top := newTop(&redisConn{options: &options{}, label: "redis"}, "*")
	wantMatch(t, "the first screen", screenText(top), `^redis: loading\n`)
}
