package multilock_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Most calls wait for more than 300 ms. Ten accounts allow 50 transfers a second.
func TestMultiLocksKeepTheirThroughputAtAPeak(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.stop()
		var loops []*loop
		for range 2 {
			p := f.newProcess()
			accounts, names := p.members(10, plainMember)
			for range 24 {
				loops = append(loops, f.repeat(0, func(ctx context.Context) error {
					i := rand.Perm(len(accounts))
					return p[0].MultiLock(accounts[i[0]], accounts[i[1]]).Do(ctx, f.work(100*ms, names[i[0]], names[i[1]]))
				}))
			}
		}
		time.Sleep(time.Second)
		if got := f.measure(5*time.Second, loops); got.perSecond < 32 {
			t.Errorf("got %.0f transfers a second, want at least 32", got.perSecond)
		}
	})
}

// The members are never free at once, so the calls gain nothing by taking more turns.
func TestRivalMultiLocksAmongBusyMembersStillCollect(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.stop()
		f.keepMembersBusy(2, 3, plainMember, 40*ms)
		p := f.newProcess()
		locks, names := p.members(3, plainMember)
		var loops []*loop
		for range 8 {
			loops = append(loops, f.repeat(time.Second/4, func(ctx context.Context) error {
				return p[0].MultiLock(locks...).Do(ctx, f.work(ms, names...))
			}))
		}
		if got := f.measure(3*time.Second, loops); got.perSecond < 5 {
			t.Errorf("got %.1f acquisitions a second, want at least 5", got.perSecond)
		}
	})
}

// The small multi locks succeed at every turn, which says nothing about the batch's chances.
func TestABatchCollectsAmongItsClientsSmallMultiLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.stop()
		p := f.newProcess()
		locks, names := p.members(4, plainMember)
		for i := range 16 {
			small := p[0].MultiLock(locks[i%4], plainMember(p, 4+i))
			f.repeat(0, func(ctx context.Context) error { return small.Do(ctx, f.work(40*ms, names[i%4])) })
		}
		time.Sleep(100 * ms)
		took := f.longestOf(1, func(ctx context.Context) error { return p[0].MultiLock(locks...).Do(ctx, f.work(ms, names...)) })
		if took > time.Second {
			t.Errorf("got a wait of %v, want at most 1s", took)
		}
	})
}
