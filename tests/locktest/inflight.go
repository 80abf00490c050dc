package locktest

import (
	"maps"
	"slices"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// inFlight is the set of commands that a scenario's clients are sending.
type inFlight struct {
	mu   sync.Mutex
	done map[chan struct{}]bool
}

// watch adds the commands of rdb to the set. It must be called after all other hooks have been
// added, because a scenario may block those.
func (s *inFlight) watch(rdb redis.UniversalClient) {
	if simnet.Virtual() {
		return // a slow machine causes no duplicates
	}
	rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
		done := make(chan struct{})
		s.mu.Lock()
		s.done[done] = true
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.done, done)
			close(done)
		}()
		return send()
	}))
}

// awaitReplies waits for the commands that are in flight. On a slow machine, an acquire can
// return with the reply to a duplicate. Its first send would then take the lock again after the
// scenario has released or deleted it.
func (f *fixture) awaitReplies() {
	f.Helper()
	f.inFlight.mu.Lock()
	commands := slices.Collect(maps.Keys(f.inFlight.done))
	f.inFlight.mu.Unlock()
	for _, done := range commands {
		f.await(redistest.HangTimeout, "a command returns", done)
	}
}
