package locktest

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// validation checks invalid and extreme arguments.
var validation = []scenario{
	{"invalid durations return ErrInvalidDuration and lock nothing", func(f *fixture) {
		name := f.name()
		l := f.lock(name)
		for _, d := range []time.Duration{-1, -time.Second, 1, 500 * time.Microsecond, time.Millisecond - 1, 11 * 365 * 24 * time.Hour, math.MaxInt64, math.MinInt64} {
			_, err := l.TryLock(f.ctx(), 0, d)
			f.wantErr("TryLock with a lease of "+d.String(), err, holdfast.ErrInvalidDuration)
			_, err = l.Lock(f.ctx(), holdfast.WithLease(d))
			f.wantErr("WithLease", err, holdfast.ErrInvalidDuration)
			_, err = l.Lock(f.ctx(), holdfast.WithMaxHold(d))
			f.wantErr("WithMaxHold", err, holdfast.ErrInvalidDuration)
			if err == nil || !strings.Contains(err.Error(), "max hold") || !strings.Contains(err.Error(), name) {
				f.Errorf("got %q, want an error that names the option and the lock", err)
			}
		}
		for _, d := range []time.Duration{11 * 365 * 24 * time.Hour, math.MaxInt64} {
			_, err := l.TryLock(f.ctx(), d, 0)
			f.wantErr("TryLock with a wait of "+d.String(), err, holdfast.ErrInvalidDuration)
			_, err = l.Lock(f.ctx(), holdfast.WithWait(d))
			f.wantErr("WithWait", err, holdfast.ErrInvalidDuration)
		}
		h := f.mustLock(l)
		for _, d := range []time.Duration{0, -1, 1, math.MaxInt64} {
			f.wantErr("Extend by "+d.String(), h.Extend(f.ctx(), d), holdfast.ErrInvalidDuration)
		}
		f.mustUnlock(h)
		f.inspect(name).wantNoKeys()
	}},
	{"a negative or tiny wait makes a single attempt", func(f *fixture) {
		name := f.name()
		l, other := f.lock(name), f.lock(name)
		for _, wait := range []time.Duration{math.MinInt64, time.Until(time.Now()), -1, 1, 499 * time.Microsecond, time.Millisecond - 1} {
			h, err := l.TryLock(f.ctx(), wait, 0)
			f.wantErr("TryLock of a free lock with a wait of "+wait.String(), err, nil)
			_, err = other.Lock(f.ctx(), holdfast.WithWait(wait))
			f.wantErr("Lock of a busy lock with a wait of "+wait.String(), err, holdfast.ErrNotAcquired)
			if h != nil {
				f.mustUnlock(h)
			}
		}
	}},
	{"leases of a millisecond and of ten years are valid", func(f *fixture) {
		l := f.lock(f.name())
		// The lease may expire before the reply arrives, and TryLock then fails. In either
		// case, the lock must become free again.
		if h, err := l.TryLock(f.ctx(), 0, time.Millisecond); err == nil {
			f.await(time.Second, "the hold ends", h.Done())
		}
		h := f.mustLock(l, holdfast.WithLease(10*365*24*time.Hour))
		f.mustUnlock(h)
	}},
	{"a short fixed lease is granted and then ends the hold", func(f *fixture) {
		l := f.lock(f.name())
		lease := redistest.Lease(f.kind.shortestLease())
		h := f.mustLock(l, holdfast.WithLease(lease))
		f.await(lease, "the hold ends", h.Done())
	}},
	{"calls on an empty or overlong name return ErrInvalidName", func(f *fixture) {
		clients := f.clients()
		for _, name := range []string{"", strings.Repeat("x", 4097)} {
			l := f.lockOf(clients, name)
			_, err := l.Lock(f.ctx())
			f.wantErr("Lock", err, holdfast.ErrInvalidName)
			_, err = l.TryLock(f.ctx(), 0, 0)
			f.wantErr("TryLock", err, holdfast.ErrInvalidName)
			f.wantErr("Do", l.Do(f.ctx(), func(context.Context) error { return nil }), holdfast.ErrInvalidName)
			_, err = l.ForceUnlock(f.ctx())
			f.wantErr("ForceUnlock", err, holdfast.ErrInvalidName)
			_, err = l.IsLocked(f.ctx())
			f.wantErr("IsLocked", err, holdfast.ErrInvalidName)
		}
	}},
	{"ForceUnlockOwner refuses an overlong owner without repeating it", func(f *fixture) {
		l := f.kind.New(f.clients(), f.kind.names(f.name()))
		h := f.mustLock(l)
		freed, err := holdfast.ForceUnlockOwner(f.ctx(), l, strings.Repeat("x", 4097))
		if freed || err == nil || strings.Contains(err.Error(), "xxxx") {
			f.Errorf("4097 bytes: got %v, %.200v, want an error without the owner", freed, err)
		}
		if f.kind.Group == "" { // a lock with members refuses every owner
			if freed, err := holdfast.ForceUnlockOwner(f.ctx(), l, strings.Repeat("x", 4096)); freed || err != nil {
				f.Errorf("4096 bytes: got %v, %.200v, want false and no error", freed, err)
			}
		}
		f.mustUnlock(h)
	}},
	{"names with special characters work like any other", func(f *fixture) {
		for _, suffix := range []string{"\n", "\x00\xff", "'; return redis.call('FLUSHALL') --", " ", "naïve ☃", `"`, "{tag}"} {
			name := f.name() + suffix
			h := f.mustLock(f.lock(name))
			f.wantBusy(f.lock(name))
			f.mustUnlock(h)
		}
	}},
	{"a lock with a name of 4 kB is renewed and passed to a waiter", func(f *fixture) {
		f.needsPubSub()
		name := f.longName()
		h := f.mustLock(f.lock(name, f.withShortLease()))
		other := f.lock(name)
		f.outlastLease()
		f.wantBusy(other)
		done := f.startWaiting(func() error { return other.Do(f.ctx(), func(context.Context) error { return nil }) })
		f.mustUnlock(h)
		f.wantPromptReturn(done)
	}},
	{"a name mapper changes the key, not the name", func(f *fixture) {
		name := f.name()
		l := f.lock(name, holdfast.WithNameMapper(func(name string) string { return f.backend.NamePrefix + "team:" + name }))
		h := f.mustLock(l)
		stored := f.inspect(name)
		redistest.Eventually(f.T, 2*time.Second, "all keys have the mapped name", func() bool { return stored.countKeys("team:") == stored.keysWhenHeld() })
		if h.Name() != f.kind.title(name) {
			f.Errorf("got name %q, want %q", h.Name(), f.kind.title(name))
		}
		f.mustUnlock(h)
	}},
	{"a nil option or context causes no panic", func(f *fixture) {
		l := f.lock(f.name())
		_, err := l.Lock(f.ctx(), nil)
		f.wantErr("a nil option", anyError(err), errAny)
		var none context.Context
		_, err = l.Lock(none)
		f.wantErr("a nil ctx", anyError(err), errAny)
		_, err = l.IsHeld(none)
		f.wantErr("a nil ctx", anyError(err), errAny)
		h := f.mustLock(l)
		f.wantErr("Extend with a nil ctx", anyError(h.Extend(none, time.Second)), errAny)
		f.wantErr("Unlock with a nil ctx", h.Unlock(none), nil)
		if ctx := h.Context(none); ctx.Err() == nil {
			f.Error("the context of an ended hold: got no error, want it to be done")
		}
	}},
}
