package quorum

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/locking"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/engines"
	"github.com/holdfast-go/holdfast/rlock"
)

const readRoundTrip = 20 * time.Millisecond

// newReadMember returns a member whose client has connected to a server.
func newReadMember(t *testing.T) *Member {
	server := redistest.Start(t)
	server.SetRoundTrip(readRoundTrip)
	e := engines.New(t, "client", backend.Config{Redis: server.Client(t)})
	m := &Member{Claim: &engine.Claim{Lock: rlock.New(e, "orders", "orders", locking.LockOptions{})}}
	if r := m.readSince(t.Context(), time.Now(), time.Second); r.err != nil {
		t.Fatal(r.err)
	}
	return m
}

// Otherwise, the end of one call would make the others take their gate for unresponsive.
func TestAnAbandonedReadFailsNoOtherSupervisor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ cancelAfter, timeout time.Duration }{
		"canceled":          {readRoundTrip / 2, time.Second},
		"a shorter timeout": {time.Second, readRoundTrip / 2},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			m := newReadMember(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			time.AfterFunc(c.cancelAfter, cancel)
			start, first := time.Now(), make(chan *read)
			go func() { first <- m.readSince(ctx, start, c.timeout) }()
			time.Sleep(time.Millisecond)
			if r := m.readSince(t.Context(), start, time.Second); r.err != nil {
				t.Errorf("the second read: got %v, want nil", r.err)
			}
			if r := <-first; r.err == nil {
				t.Error("the first read: got nil, want an error")
			}
		})
	}
}

func TestAClientForgetsItsReads(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		all := engine.StateOf[latestReads](newReadMember(t).Claim.Lock.Engine())
		time.Sleep(MaxRoundTimeout)
		all.mu.Lock()
		defer all.mu.Unlock()
		if got := len(all.byName); got != 0 {
			t.Errorf("got %d reads, want none", got)
		}
	})
}
