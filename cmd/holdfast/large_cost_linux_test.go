package main

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A byteCounter counts the bytes that a client sends for its client key, and in total.
type byteCounter struct {
	mu           sync.Mutex
	reports      int
	own, overall int   // bytes
	last         []any // the most recent write of the client key
}

func (c *byteCounter) add(cmds ...redis.Cmder) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cmd := range cmds {
		bytes, own := 0, false
		for _, arg := range cmd.Args() {
			text := fmt.Sprint(arg)
			bytes += len(text) + len(fmt.Sprint(len(text))) + 5 // $length\r\ntext\r\n
			own = own || strings.HasPrefix(text, "holdfast_client:")
		}
		if c.overall += bytes; own {
			c.own += bytes
			c.reports++
			c.last = cmd.Args()
		}
	}
}

// scriptTime returns the time that Redis has spent running scripts.
func scriptTime(t *testing.T, s *redistest.Server) time.Duration {
	stats := s.Do(t.Context(), "INFO", "commandstats").String()
	_, stats, _ = strings.Cut(stats, "cmdstat_evalsha:")
	var calls, used int64
	if _, err := fmt.Sscanf(stats, "calls=%d,usec=%d,", &calls, &used); err != nil {
		t.Fatal(err)
	}
	return time.Duration(used) * time.Microsecond
}

// This measurement prints the cost of client info relative to renewals, which
// docs/internals/verification.md reports.
func TestCostOfClientInfo(t *testing.T) {
	if !*large {
		t.Skip("only with -large")
	}
	const locks, reports, repeats = 100_000, 6, 1000
	s := redistest.Start(t)
	sent := &byteCounter{}
	rdb := s.Client(t, func(o *redis.Options) { o.ReadTimeout = 10 * time.Second })
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		sent.add(cmds...)
		return send()
	}))
	client, err := holdfast.New(rdb, holdfast.WithClientID("holder"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	var callers sync.WaitGroup
	for caller := range 100 {
		callers.Go(func() {
			for i := caller; i < locks; i += 100 {
				if _, err := client.RLock(fmt.Sprint("orders:", i)).Lock(t.Context()); err != nil {
					t.Errorf("lock %d: %v", i, err)
					return
				}
			}
		})
	}
	callers.Wait()
	now := func() byteCounter {
		sent.mu.Lock()
		defer sent.mu.Unlock()
		return byteCounter{reports: sent.reports, own: sent.own, overall: sent.overall, last: sent.last}
	}
	redistest.Eventually(t, time.Minute, "the client publishes its info", func() bool { return now().reports > 1 })
	from, start := now(), scriptTime(t, s)
	redistest.Eventually(t, 10*time.Minute, "the client has published enough reports", func() bool { return now().reports >= from.reports+reports })
	to, overall := now(), scriptTime(t, s)-start
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}

	// Time the command in isolation.
	start = scriptTime(t, s)
	for range repeats {
		if err := s.Do(t.Context(), to.last...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	each := (scriptTime(t, s) - start) / repeats
	own, bytes := each*reports, to.own-from.own
	t.Logf("%d reports of %v alongside the renewals of %d locks", reports, each, locks)
	t.Logf("Redis: %v of %v, %.3f %%", own, overall, 100*own.Seconds()/(overall-own).Seconds())
	t.Logf("sent:  %d of %d bytes, %.3f %%", bytes, to.overall-from.overall, 100*float64(bytes)/float64(to.overall-from.overall-bytes))
}
