package backend

import (
	"sync"
	"time"
)

const (
	// budgetSize is how many duplicates a server may be sent in a burst.
	budgetSize = 32
	// refillInterval is the time in which a budget gains one token.
	refillInterval = 100 * time.Millisecond
)

// A budget is a token bucket that limits the duplicates for one server. Each duplicate
// takes a token.
type budget struct {
	tokens chan struct{} // a channel, so that a new token wakes a call that waits for one

	mu         sync.Mutex
	refilledAt time.Time
}

// token refills the budget and returns the channel from which to receive a token. Waiting
// calls invoke it at every tick, so the budget needs no timer. A nil budget has no
// tokens.
func (b *budget) token() <-chan struct{} {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	earned := time.Since(b.refilledAt) / refillInterval
	b.refilledAt = b.refilledAt.Add(earned * refillInterval)
	b.add(int(min(earned, budgetSize)))
	return b.tokens
}

// reward is called when a duplicate got a reply before the first send. That indicates
// a dead connection rather than a slow server, and the connection may have swallowed many
// more calls. Two tokens for one double the number of duplicates with each round trip.
func (b *budget) reward() { b.add(2) }

// add adds n tokens, or as many as fit.
func (b *budget) add(n int) {
	for range n {
		select {
		case b.tokens <- struct{}{}:
		default:
			return
		}
	}
}

// budgets has the budget of each server. The zero value is ready to use.
type budgets struct {
	mu       sync.Mutex
	byServer map[string]*budget
}

// of returns the budget of a server, which starts full. See script.Topology.ServerOf.
func (s *budgets) of(server string) *budget {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.byServer[server]
	if b == nil {
		b = &budget{tokens: make(chan struct{}, budgetSize), refilledAt: time.Now()}
		b.add(budgetSize)
		if s.byServer == nil {
			s.byServer = map[string]*budget{}
		}
		s.byServer[server] = b
	}
	return b
}
