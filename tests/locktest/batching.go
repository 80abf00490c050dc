package locktest

import (
	"github.com/holdfast-go/holdfast"
)

// batching checks that operations are unaffected when a client sends them together.
var batching = []scenario{
	{"locks that are acquired, renewed and released concurrently are each exclusive", func(f *fixture) {
		mine, theirs := f.clients(f.withShortLease()), f.clients()
		locks, others := make([]holdfast.Lock, 16), make([]holdfast.Lock, 16)
		for i := range locks {
			name := f.name()
			locks[i], others[i] = f.lockOf(mine, name), f.lockOf(theirs, name)
		}
		holds := make([]holdfast.Hold, len(locks))
		f.concurrently(len(locks), func(i int) (err error) {
			holds[i], err = locks[i].TryLock(f.ctx(), 0, 0)
			return err
		})
		for _, l := range others {
			f.wantBusy(l)
		}
		f.outlastLease()
		for i, l := range others {
			f.wantErr("the hold", holds[i].Err(), nil)
			f.wantBusy(l)
		}
		f.concurrently(len(holds), func(i int) error { return holds[i].Unlock(f.ctx()) })
		for _, l := range others {
			f.wantFree(l)
		}
	}},
}
