package fairlock

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A turn is where a caller stood in the order: when the server had its call, in us, and how many were before it. Of those that
// came in the same us the position decides.
type turn struct{ time, position int64 }

func turnOf(h holdfast.Hold) turn {
	order := h.(*holding.Hold).FairOrder()
	return turn{order.ServerTime, order.Position}
}

// takeTurn acquires once, and writes down on the server when it came and in which order it
// was let in: the grants in a list, each with its turn.
func takeTurn(rdb *redis.Client, l holdfast.Lock) {
	ctx := context.Background()
	h, err := l.Lock(ctx)
	if err != nil {
		fmt.Println("failed", err)
		return
	}
	turn := turnOf(h)
	client, _, _ := strings.Cut(h.Owner(), ":")
	if err := rdb.RPush(ctx, "grants", fmt.Sprintf("%d %d %s", turn.time, turn.position, client)).Err(); err != nil {
		fmt.Println("failed", err)
	}
	if n := rdb.Incr(ctx, "inside").Val(); n != 1 {
		fmt.Println("failed: inside are", n)
	}
	rdb.Decr(ctx, "inside")
	if err := h.Unlock(ctx); err != nil {
		fmt.Println("failed", err)
	}
}

// Four processes with eight goroutines each: whoever came first was let in first, and
// nobody is left behind.
func TestFairness(t *testing.T) {
	const processes, waiters = 4, 8
	turns := 157 // 5024 in all
	if testing.Short() {
		turns = 20
	}
	server := redistest.Start(t)
	start := time.Now()
	var all []*fixture.Process
	for range processes {
		all = append(all, startFair(t, server.Addr(), waiters, 15*time.Second, turns))
	}
	for _, p := range all {
		redistest.Eventually(t, 2*time.Minute, "all have had their turns", func() bool { return p.CountLines("finished") == 1 })
		if n := p.CountLines("failed"); n > 0 {
			t.Errorf("a process had %d failures", n)
		}
	}
	took := time.Since(start)
	grants, err := server.Client(t).LRange(t.Context(), "grants", 0, -1).Result()
	if err != nil || len(grants) != processes*waiters*turns {
		t.Fatalf("%d grants, %v, want %d", len(grants), err, processes*waiters*turns)
	}
	inversions, waited, longest := 0, 0, 0
	var last turn
	latest := map[string]int{} // of each process
	for i, grant := range grants {
		fields := strings.Fields(grant)
		at, _ := strconv.ParseInt(fields[0], 10, 64)
		position, _ := strconv.ParseInt(fields[1], 10, 64)
		now := turn{at, position}
		if now.position > 0 {
			waited++
		}
		if before(now, last) {
			inversions++
			t.Logf("grant %d: %v after %v", i, now, last)
		}
		last = now
		longest = max(longest, i-latest[fields[2]])
		latest[fields[2]] = i
	}
	if inversions > 0 {
		t.Errorf("%d inversions in %d grants", inversions, len(grants))
	}
	if waited < len(grants)/2 {
		t.Errorf("only %d of %d waited: too few to tell anything", waited, len(grants))
	}
	server.AwaitCleanup(t, "*orders*")
	t.Logf("%d grants in %v (%.0f a second), %d waited, %d inversions; a process went without for %d grants at most",
		len(grants), took.Round(time.Millisecond), float64(len(grants))/took.Seconds(), waited, inversions, longest)
}

// before compares turns of one server.
func before(a, b turn) bool {
	return a.time < b.time || a.time == b.time && a.position > 0 && b.position > 0 && a.position < b.position
}
