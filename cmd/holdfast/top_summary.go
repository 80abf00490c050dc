package main

import (
	"fmt"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

// A category is a group of rows that top counts separately. Rows without a known wait
// are sorted by category, so that many rate limiters do not push the locks off the screen.
type category uint8

const (
	heldLocks     category = iota
	reservedLocks          // free fair locks with a queue
	semaphores
	latches
	rateLimiters
)

var categoryNouns = [...]struct{ one, many string }{
	heldLocks:     {"lock held", "locks held"},
	reservedLocks: {"reserved", "reserved"},
	semaphores:    {"semaphore", "semaphores"},
	latches:       {"latch", "latches"},
	rateLimiters:  {"rate limiter", "rate limiters"},
}

func categoryOf(s lockstatus.Status) category {
	switch {
	case s.Kind == inspect.RateLimiter:
		return rateLimiters
	case s.Kind == inspect.Latch:
		return latches
	case s.Kind.Counter():
		return semaphores
	case len(s.Holders) == 0:
		return reservedLocks
	}
	return heldLocks
}

// summary counts the rows, as in "3 locks held, 41 rate limiters". It reports "0 locks
// held" only without --kind, which may hide some.
func (t *top) summary() string {
	if len(t.statuses) == 0 && lockstatus.LooksComposite(t.pattern) {
		return "for a multi or quorum lock, use a member's name"
	}
	if !t.loaded {
		return "loading"
	}
	counts := map[category]int{}
	for _, s := range t.statuses {
		counts[categoryOf(s)]++
	}
	var parts []string
	for i, noun := range categoryNouns {
		switch n := counts[category(i)]; {
		case n == 1:
			parts = append(parts, "1 "+noun.one)
		case n > 1, category(i) == heldLocks && len(t.kinds) == 0:
			parts = append(parts, fmt.Sprintf("%d %s", n, noun.many))
		}
	}
	if len(parts) == 0 {
		return "none in use"
	}
	return strings.Join(parts, ", ")
}
