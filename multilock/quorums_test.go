package multilock

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/locking"
	"github.com/holdfast-go/holdfast/internal/quorum"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/engines"
	"github.com/holdfast-go/holdfast/rlock"
)

// A multi lock releases the quorum locks that it has acquired. A late member has just
// joined such a hold, and its round still has the member's mutex. release must wait
// for the mutex and release the member, because the round will not.
func TestReleaseWaitsForAQuorumMemberThatHasJustJoinedTheHold(t *testing.T) {
	server := redistest.Start(t)
	rdb := server.Client(t)
	e := engines.New(t, "client", backend.Config{Redis: rdb})
	claims, err := engine.NewClaims(t.Context(), t.Context(), engine.ClaimOptions{}, rlock.New(e, "orders", "orders", locking.LockOptions{}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(claims[0].End)
	if err := claims[0].Prepare(); err != nil {
		t.Fatal(err)
	}
	if busy, err := engine.TryAcquireAll(claims); busy != nil || err != nil {
		t.Fatalf("TryAcquireAll: got %v, %v, want success", busy, err)
	}
	h := group.NewHold(&group.Group{Title: "red(orders, orders, orders)"}, []holding.MemberHold{claims[0].Hold()}, 1, 0)
	m := &quorum.Member{Claim: claims[0]}
	m.Lock() // as its round would
	a := &acquisition{Call: group.Call{SingleAttempt: true}}
	done := make(chan struct{})
	go func() {
		a.release([]*member{{quorum: &quorum.Acquisition{Members: []*quorum.Member{m}}, won: h}})
		close(done)
	}()
	select {
	case <-done:
		t.Error("got release returning while the member's mutex is held, want it to wait")
	case <-time.After(50 * time.Millisecond):
	}
	m.Unlock()
	<-done
	redistest.Eventually(t, 5*time.Second, "the member's key is deleted", func() bool { return server.Do(context.Background(), "EXISTS", "orders").Val() == int64(0) })
}
