package docs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var (
	redisCLI  = regexp.MustCompile("(?m)(?:^    |`)redis-cli ([^`\n]+)")
	shellWord = regexp.MustCompile(`"[^"]*"|'[^']*'|\S+`)
)

// The redis-cli commands in the notes for operators work as described: the observed holder
// loses the lock, and the next waiter acquires it within a second.
func TestTheDocumentedRedisCLICommandsFreeALock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		text, err := os.ReadFile("docs/internals/redis-operators.md")
		if err != nil {
			t.Fatal(err)
		}
		z := fixture.New(t)
		hold := z.MustLock(z.DirectClient(holdfast.WithClientID("billing-7-4711")).RLock("orders"))
		waiter := z.StartSubscribedWaiter(z.Other)
		page := regexp.MustCompile(`billing-7-4711:\d+`).ReplaceAllString(string(text), hold.Owner())

		var got []string
		for _, command := range redisCLI.FindAllStringSubmatch(strings.ReplaceAll(page, "lock:orders:42", "orders"), -1) {
			var args []any
			for _, word := range shellWord.FindAllString(command[1], -1) {
				args = append(args, strings.Trim(word, `"'`))
			}
			reply, err := z.Server.Do(z.Ctx(), args...).Result()
			if err != nil {
				t.Fatalf("%s: %v", command[1], err)
			}
			if ttl, ok := reply.(int64); ok && args[0] == "PTTL" {
				reply = ttl > 0 && ttl <= 30_000
			}
			got = append(got, fmt.Sprint(args[0], " ", reply))
		}
		want := []string{
			"HGETALL [" + hold.Owner() + " 1]", "HGETALL []", "PTTL true", // no client info has been published yet
			"PUBSUB [redisson_lock__channel:{orders} 1]", "LRANGE []", // a plain lock has no queue
			"EVAL 1", "PUBLISH 1", "PUBLISH 0",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		z.AwaitAndUnlock(time.Second, waiter)
		z.WantError("Unlock by the previous holder", hold.Unlock(z.Ctx()), holdfast.ErrLost)
	})
}

// ForceUnlockOwner is called repeatedly with the last observed owner while other clients
// pass the lock around. Only an owner that was named in such a call may lose the lock,
// never its successor. At least one call must free the lock.
func TestForceUnlockOwnerNeverFreesASuccessor(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	z := fixture.New(t)
	const rounds = 2_000
	ctx, cancel := context.WithCancel(t.Context()) // canceled after the last round
	defer cancel()
	var mu sync.Mutex
	named := map[string]bool{}
	var holders sync.WaitGroup
	for range 3 {
		l := z.DirectClient().RLock("orders")
		holders.Go(func() {
			for ctx.Err() == nil {
				h, err := l.Lock(ctx)
				if err != nil {
					break
				}
				if err := h.Unlock(context.Background()); err != nil {
					mu.Lock()
					if !named[h.Owner()] {
						t.Errorf("%s lost the lock, but was never named as the owner: %v", h.Owner(), err)
					}
					mu.Unlock()
				}
			}
		})
	}
	freed := 0
	for i := 0; i < rounds || freed == 0 && i < 100*rounds; i++ {
		owner, err := holdfast.OwnerOf(ctx, z.Other)
		if errors.Is(err, holdfast.ErrNotHeld) {
			continue
		} else if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		named[owner] = true
		mu.Unlock()
		released, err := holdfast.ForceUnlockOwner(ctx, z.Other, owner)
		if err != nil {
			t.Fatal(err)
		}
		if released {
			freed++
		}
	}
	cancel()
	holders.Wait()
	t.Logf("%d forced unlocks in at least %d rounds", freed, rounds)
	if freed == 0 {
		t.Error("got no forced unlocks, want some")
	}
}
