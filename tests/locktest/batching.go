package locktest

import (
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// batching: a client may send concurrent operations together, which must not affect them.
var batching = []promise{
	{"locks that are acquired, renewed and released concurrently are each exclusive", func(b *bed) {
		mine, theirs := b.clients(b.ends()), b.clients()
		locks, others := make([]holdfast.Lock, 16), make([]holdfast.Lock, 16)
		for i := range locks {
			name := b.name()
			locks[i], others[i] = b.of(mine, name), b.of(theirs, name)
		}
		holds := make([]holdfast.Hold, len(locks))
		b.concurrently(len(locks), func(i int) (err error) {
			holds[i], err = locks[i].TryLock(b.ctx(), 0, 0)
			return err
		})
		for _, l := range others {
			b.busy(l)
		}
		b.outlastLease()
		for i, l := range others {
			b.want("the hold", holds[i].Err(), nil)
			b.busy(l)
		}
		b.concurrently(len(holds), func(i int) error { return holds[i].Unlock(b.ctx()) })
		for _, l := range others {
			b.free(l)
		}
	}},
}

// concurrently runs n tasks and stops the test if one fails.
func (b *bed) concurrently(n int, task func(i int) error) {
	b.Helper()
	var all sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		all.Go(func() { errs[i] = task(i) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
}

// outlastLease sleeps until every hold of a client with b.ends has had to be renewed.
func (b *bed) outlastLease() { time.Sleep(b.lease() + b.lease()/10) }
