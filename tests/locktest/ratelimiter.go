package locktest

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
)

// limiters returns one rate limiter as two processes see it.
func (f *fixture) limiters(name string, rate int, interval time.Duration) [2]*holdfast.RateLimiter {
	return [2]*holdfast.RateLimiter{
		f.clients()[0].RateLimiter(name, rate, interval), f.clients()[0].RateLimiter(name, rate, interval),
	}
}

// wantExactly checks that n permits are available, that they are granted, and that one
// more is refused. The limiter's interval must outlast the test.
func (f *fixture) wantExactly(l *holdfast.RateLimiter, n int) {
	f.Helper()
	if got, err := l.Available(f.ctx()); got != n || err != nil {
		f.Errorf("Available: got %d, %v, want %d", got, err, n)
	}
	f.wantErr("TryAcquire of the available permits", l.TryAcquire(f.ctx(), n, 0), nil)
	f.wantErr("TryAcquire beyond the rate", l.TryAcquire(f.ctx(), 1, 0), holdfast.ErrNotAcquired)
}

var rateLimiters = []scenario{
	{"rate limiters that two clients use concurrently each keep their limit", func(f *fixture) {
		const rate, callers = 5, 8
		clients := []*holdfast.Client{f.clients()[0], f.clients()[0]}
		names, granted := make([]string, 8), make([]atomic.Int64, 8)
		for i := range names {
			names[i] = f.longName()
		}
		f.concurrently(callers*len(names), func(i int) error {
			err := clients[i%2].RateLimiter(names[i/callers], rate, time.Hour).TryAcquire(f.ctx(), 1, 0)
			if errors.Is(err, holdfast.ErrNotAcquired) {
				return nil
			}
			granted[i/callers].Add(1)
			return err
		})
		for i, name := range names {
			if got := granted[i].Load(); got != rate {
				f.Errorf("%.20s: got %d grants, want %d", name, got, rate)
			}
		}
	}},
	{"the waiters of a rate limiter are served when permits return", func(f *fixture) {
		const interval = 200 * time.Millisecond
		l, start := f.limiters(f.name(), 2, interval), time.Now()
		f.concurrently(6, func(i int) error { return l[i%2].Acquire(f.ctx(), 1) })
		if took := time.Since(start); took < 2*interval {
			f.Errorf("three times the rate was granted in %v, want at least %v", took, 2*interval)
		}
	}},
	{"a new rate applies to every client and keeps the grants", func(f *fixture) {
		l := f.limiters(f.name(), 3, time.Hour)
		f.wantExactly(l[0], 3)
		f.wantErr("SetRate", l[1].SetRate(f.ctx(), 5, 2*time.Hour), nil)
		if rate, interval, err := l[0].Rate(f.ctx()); rate != 5 || interval != 2*time.Hour || err != nil {
			f.Errorf("Rate: got %d per %v, %v, want 5 per 2h", rate, interval, err)
		}
		f.wantExactly(l[1], 2)
	}},
	{"a deleted rate limiter starts again with all permits", func(f *fixture) {
		l := f.limiters(f.name(), 3, time.Hour)
		f.wantExactly(l[0], 3)
		for _, want := range []bool{true, false} {
			if existed, err := l[1].Delete(f.ctx()); existed != want || err != nil {
				f.Errorf("Delete: got %v, %v, want %v", existed, err, want)
			}
		}
		f.wantExactly(l[1], 3)
	}},
	{"rate limiters with a common hash tag are independent", func(f *fixture) {
		tag := "{" + f.name() + "}"
		a, b := f.limiters(tag+":a", 2, time.Hour), f.limiters(tag+":b", 3, time.Hour)
		f.wantErr("Acquire", a[0].Acquire(f.ctx(), 1), nil)
		f.wantErr("SetRate", b[0].SetRate(f.ctx(), 4, time.Hour), nil)
		f.wantExactly(a[1], 1)
		f.wantExactly(b[1], 4)
	}},
}
