//lint:file-ignore SA1019 deprecated names must keep their types too

package api

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/pubsub"
	"github.com/holdfast-go/holdfast/redlock"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/semaphore"
	"github.com/holdfast-go/holdfast/tracing"
)

// Method expressions compile only if the result has exactly this type.
var (
	_ func(*rlock.Lock) *rlock.Lock          = (*rlock.Lock).Single
	_ func(*holdfast.FencedLock) *rlock.Lock = (*holdfast.FencedLock).Single
	_ func(*rlock.Lock) []*rlock.Lock        = (*rlock.Lock).Members
	_ func(*redlock.Lock) []*rlock.Lock      = (*redlock.Lock).Members
	_ *rlock.Lock                            = semaphore.EngineLock(nil, 1)

	_ = func(ctx context.Context, red *redlock.Lock) {
		holders, _ := red.HoldersOf(ctx)
		delete(holders, red.Members()[0])
		red.ForceFrom(ctx, holders)
	}
)

func TestSingleAndMembersReturnTheLocksThatTheProgramCreated(t *testing.T) {
	plain := holdfasttest.NewClient(t).RLock("a").(*rlock.Lock)
	other := holdfasttest.NewClient(t).RLock("a").(*rlock.Lock)
	if got := plain.Single(); got != plain {
		t.Errorf("Single: got %p, want %p", got, plain)
	}
	if got := plain.Members(); !slices.Equal(got, []*rlock.Lock{plain}) {
		t.Errorf("Members of a plain lock: got %v, want only %p", got, plain)
	}
	want := []*rlock.Lock{plain, other}
	if got := redlock.New(nil, plain, other).Members(); !slices.Equal(got, want) {
		t.Errorf("Members of a quorum lock: got %v, want %v", got, want)
	}
	for _, l := range []*holdfast.FencedLock{nil, {}} {
		if got := l.Single(); got != nil {
			t.Errorf("Single of %v: got %p, want nil", l, got)
		}
	}
}

func TestTheResultOfSingleIsStillFenced(t *testing.T) {
	fenced := holdfasttest.NewClient(t).FencedLock("a")
	err := fenced.Single().Do(t.Context(), func(ctx context.Context) error {
		if _, ok := fenced.Token(ctx); !ok {
			t.Error("got no token, want one")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A forwarder wraps a lock without embedding its concrete type.
type forwarder struct {
	wrapped
	single *rlock.Lock
}

type wrapped = holdfast.Lock

func (f forwarder) Single() *rlock.Lock { return f.single }

func TestAWrapperWithTheMethodSingleCanBeAMember(t *testing.T) {
	type (
		plainLock  = rlock.Lock
		fencedLock = holdfast.FencedLock
	)
	c := holdfasttest.NewClient(t)
	plain, fenced := c.RLock("plain").(*rlock.Lock), c.FencedLock("fenced")
	for _, member := range []holdfast.Lock{struct{ *plainLock }{plain}, struct{ *fencedLock }{fenced}, forwarder{plain, plain}} {
		err := c.MultiLock(member).Do(t.Context(), func(context.Context) error {
			_, err := member.TryLock(t.Context(), 0, 0)
			return err
		})
		if !errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("TryLock of a %T in a held multi lock: got %v, want ErrNotAcquired", member, err)
		}
	}
}

// These types must stay comparable, which a field of a function type would prevent.
var (
	_ map[holdfast.CountDownLatch]bool
	_ map[pubsub.Subscription]bool
	_ map[tracing.Tracer]bool
)
