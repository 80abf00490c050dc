package multilock_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// Most calls wait for more than 300 ms. Ten accounts allow 50 transfers a second. The rate varies
// by chance for seconds at a time, so the test needs a long sample.
func TestMultiLocksKeepTheirThroughputAtAPeak(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.Stop()
		var loops []*groups.Loop
		for range 2 {
			p := f.NewProcess()
			accounts, names := openMembers(p, 10, plainMember)
			for range 24 {
				loops = append(loops, f.Repeat(0, func(ctx context.Context) error {
					i := rand.Perm(len(accounts))
					return p[0].MultiLock(accounts[i[0]], accounts[i[1]]).Do(ctx, f.Work(100*ms, names[i[0]], names[i[1]]))
				}))
			}
		}
		time.Sleep(time.Second)
		if got := f.Measure(24*time.Second, loops); got.PerSecond < 31 {
			t.Errorf("got %.0f transfers a second, want at least 31", got.PerSecond)
		}
	})
}

// The members are never free at once, so the calls gain nothing by taking more turns.
func TestRivalMultiLocksAmongBusyMembersStillCollect(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.Stop()
		f.keepMembersBusy(2, 3, plainMember, 40*ms)
		p := f.NewProcess()
		locks, names := openMembers(p, 3, plainMember)
		var loops []*groups.Loop
		for range 8 {
			loops = append(loops, f.Repeat(time.Second/4, func(ctx context.Context) error {
				return p[0].MultiLock(locks...).Do(ctx, f.Work(ms, names...))
			}))
		}
		if got := f.Measure(3*time.Second, loops); got.PerSecond < 5 {
			t.Errorf("got %.1f acquisitions a second, want at least 5", got.PerSecond)
		}
	})
}

// The small multi locks succeed at every turn, which says nothing about the batch's chances.
func TestABatchCollectsAmongItsClientsSmallMultiLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.Stop()
		p := f.NewProcess()
		locks, names := openMembers(p, 4, plainMember)
		for i := range 16 {
			small := p[0].MultiLock(locks[i%4], plainMember(p, 4+i))
			f.Repeat(0, func(ctx context.Context) error { return small.Do(ctx, f.Work(40*ms, names[i%4])) })
		}
		time.Sleep(100 * ms)
		took := f.longestOf(1, func(ctx context.Context) error { return p[0].MultiLock(locks...).Do(ctx, f.Work(ms, names...)) })
		if took > time.Second {
			t.Errorf("got a wait of %v, want at most 1s", took)
		}
	})
}

// Ten accounts allow at most 600 transfers a second.
func TestMultiLocksWithAShortWaitServeMostOfAPeak(t *testing.T) {
	redistest.Long(t) // TestAMultiLockWorksWithAShortWait is quicker
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const calls, perSecond = 1500, 500
		f := newLoadFixture(t, 1, ms/5)
		defer f.Stop()
		processes := []groups.Process{f.NewProcess(), f.NewProcess(), f.NewProcess(), f.NewProcess()}
		random := rand.New(rand.NewPCG(1, 2))
		var served atomic.Int32
		var callers sync.WaitGroup
		for n := range calls {
			time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second) / perSecond))
			p, i := processes[n%len(processes)], random.Perm(10)
			lock, work := p[0].MultiLock(plainMember(p, i[0]), plainMember(p, i[1])), f.Work(8*ms, memberName(i[0]), memberName(i[1]))
			callers.Go(func() {
				if lock.Do(f.Ctx, work, holdfast.WithWait(200*ms)) == nil {
					served.Add(1)
				}
			})
		}
		callers.Wait()
		if got := served.Load(); got < calls*85/100 {
			t.Errorf("got %d of %d calls, want 85%%", got, calls)
		}
	})
}
