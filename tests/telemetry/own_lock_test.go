package telemetry

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// busyErrors returns the errors of a single attempt, a wait and a deadline on a busy lock.
func busyErrors(t *testing.T, l holdfast.Lock) (messages []string) {
	t.Helper()
	_, attempt := l.TryLock(context.Background(), 0, 0)
	_, wait := l.TryLock(context.Background(), 2*time.Second, 0)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, deadline := l.Lock(ctx)
	for _, err := range []error{attempt, wait, deadline} {
		if !errors.Is(err, holdfast.ErrNotAcquired) {
			t.Fatalf("got %v, want ErrNotAcquired", err)
		}
		messages = append(messages, err.Error())
	}
	return messages
}

func TestWaitingForTheClientsOwnHoldSaysSo(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		_, _, line, _ := runtime.Caller(0)
		h, err := s.Lock.Lock(context.Background())
		if err != nil {
			s.Fatal(err)
		}
		time.Sleep(time.Second) // lets the last member of a quorum join
		want := fmt.Sprintf("another call of this client holds the lock, acquired at telemetry/own_lock_test.go:%d; "+
			"this is normal for concurrent calls, but a nested call must use the hold's context", line+1)
		for _, got := range busyErrors(s.T, s.Lock) {
			if !strings.Contains(got, want) || strings.Contains(got, "another owner") {
				s.Errorf("got %q, want %q", got, want)
			}
		}
		s.Unlock(h)
		time.Sleep(time.Second)

		h = s.Acquire(s.Other)
		for _, got := range busyErrors(s.T, s.Lock) {
			if strings.Contains(got, "this client") {
				s.Errorf("with another client as the holder: got %q, want no mention of this client", got)
			}
		}
		s.Unlock(h)
	})
}

func TestTheAdviceForAnOwnHoldFitsTheLock(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		client := v.NewLink().Client
		rw, once := client.ReadWriteLock("stock"), client.RLock("report", holdfast.WithoutReentry())
		for _, c := range []struct {
			held, wanted holdfast.Lock
			want         string
		}{
			{rw.WriteLock(), rw.WriteLock(), "this is normal for concurrent calls, but a nested call must use the hold's context"},
			{rw.WriteLock(), rw.ReadLock(), "this is normal for concurrent calls, but a nested call must use the hold's context"},
			{rw.ReadLock(), rw.WriteLock(), "it must be unlocked first, because even the hold's context cannot upgrade it"},
			{once, once, "the lock is not reentrant"},
		} {
			err := c.held.Do(v.Context(), func(context.Context) error {
				for _, got := range busyErrors(v.T, c.wanted) {
					if !strings.Contains(got, c.want) {
						v.Errorf("got %q, want %q", got, c.want)
					}
				}
				return nil
			})
			if err != nil {
				v.Error(err)
			}
			time.Sleep(time.Minute)
		}
	})
}

// The client finds its hold while any one of several readers is left, and none afterwards.
func TestAnOwnHoldIsFoundWhicheverReadersHaveLeft(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		rw := v.NewLink().Client.ReadWriteLock("stock")
		if _, err := v.NewLink().Client.ReadWriteLock("stock").ReadLock().Lock(v.Context()); err != nil {
			v.Fatal(err)
		}
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}, {1, 2, 0}} {
			var readers [3]holdfast.Hold
			for i := range readers {
				readers[i], _ = rw.ReadLock().Lock(v.Context())
			}
			for n, i := range order {
				if err := readers[i].Unlock(v.Context()); err != nil {
					v.Fatal(err)
				}
				_, err := rw.WriteLock().TryLock(v.Context(), 0, 0)
				if got, want := strings.Contains(err.Error(), "this client holds the read lock"), n < 2; got != want {
					v.Errorf("after unlocking %v: got %q, want a mention of this client: %v", order[:n+1], err, want)
				}
			}
		}
	})
}

func TestAHoldFromALocalHandoffIsTheClientsOwn(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		l.ReplyDelay.Store(int64(time.Millisecond)) // the handoff window depends on the round trip
		var callers sync.WaitGroup
		var first holdfast.Hold
		callers.Go(func() {
			first = v.MustLock(l)
			time.Sleep(100 * time.Microsecond)
			_ = first.Unlock(v.Context())
		})
		time.Sleep(100 * time.Microsecond)
		second := v.MustLock(l)
		if callers.Wait(); second.Owner() != first.Owner() {
			v.Fatalf("got the owners %s and %s, want a handoff", first.Owner(), second.Owner())
		}
		if got := busyErrors(v.T, l.Client.RLock("orders"))[0]; !strings.Contains(got, "this client holds the lock") {
			v.Errorf("got %q, want this client as the holder", got)
		}
	})
}

// Other clients hold two of three members. Each failing round of this client briefly holds
// the third, which its other calls then find busy.
func TestAFailingQuorumRoundIsNotAnOwnHold(t *testing.T) {
	fixture.WithKind(t, "red", func(s *fixture.ThreeServers) {
		for _, server := range s.Servers[1:] {
			server.HSet("orders", "other:1", "1")
			server.SetTTL("orders", time.Hour)
		}
		s.Links[2].ReplyDelay.Store(int64(10 * time.Millisecond))
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				if _, err := s.Lock.TryLock(context.Background(), 0, 0); err == nil || strings.Contains(err.Error(), "this client") {
					s.Errorf("got %v, want an error that does not mention this client", err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		callers.Wait()
	})
}
