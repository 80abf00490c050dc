package configuration

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The holder has a lease of 20 s. After a deadline, a single attempt or a limited wait,
// and for a multi lock, the error states how much of it is left, that it may be renewed,
// and that 'holdfast show' names the holder.
func TestErrNotAcquiredReportsTheHoldersRemainingLease(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		holder := z.DirectClient()
		for name, attempt := range map[string]func(l holdfast.Lock) error{ // each case has its own lock and queue
			"context deadline": func(l holdfast.Lock) error {
				ctx, cancel := context.WithTimeout(z.Ctx(), fixture.Slack)
				defer cancel()
				_, err := l.Lock(ctx)
				return err
			},
			"one attempt":  func(l holdfast.Lock) error { return lockError(z, l, holdfast.WithWait(0)) },
			"limited wait": func(l holdfast.Lock) error { return lockError(z, l, holdfast.WithWait(fixture.Slack)) },
			"multi lock": func(l holdfast.Lock) error {
				return lockError(z, z.Client.MultiLock(z.Client.RLock("stock"), l), holdfast.WithWait(0))
			},
		} {
			h := z.MustLock(kind.Lock(holder, name), holdfast.WithLease(20*time.Second))
			err := attempt(kind.Lock(z.Client, name))
			z.WantError(name, err, holdfast.ErrNotAcquired)
			if !regexp.MustCompile(`the holder may renew its lease \((19\.\d|18\.\d|20)s left\); 'holdfast show' names the holder$`).MatchString(err.Error()) {
				z.Errorf("%s: got %q, want the remaining lease", name, err)
			}
			z.MustUnlock(h)
		}
	})
}

func TestErrNotAcquiredMentionsNoLeaseForAKeyWithoutATTL(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("HSET", "orders", fixture.JavaOwner, 1)
		for _, wait := range []time.Duration{0, fixture.Slack} {
			_, err := z.Lock.TryLock(z.Ctx(), wait, 0)
			z.WantError("TryLock", err, holdfast.ErrNotAcquired)
			if strings.Contains(err.Error(), "lease") {
				z.Errorf("wait %v: got %q, want no mention of a lease", wait, err)
			}
		}
	})
}
