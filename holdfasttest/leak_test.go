package holdfasttest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

const leakLine = "18" // the line of the Lock call in lockAndLeak

func lockAndLeak(l holdfast.Lock) func(context.Context) error {
	return func(ctx context.Context) error { _, err := l.Lock(ctx); return err }
}

// Each case ends a test in a different state, and lists the failures that the cleanup
// must report. A hold that is still valid is a leak, and so is one that only Client.Close
// ended. One that has expired, was lost, force-unlocked or given away, or whose Unlock
// was called or follows within 900 ms, is not.
func TestOnlyHoldsThatAreNeitherUnlockedNorLostAreLeaks(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	const leak, leakAtClose = `leaked a hold of "a"`, "Client.Close does not unlock it"
	for _, c := range []struct {
		name string
		test func(t testing.TB, client *holdfast.Client, a holdfast.Lock)
		want []string
	}{
		{"renewed", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			must(a.Lock(ctx))
			time.Sleep(time.Minute)
		}, []string{leak}},
		{"the outer of two reentrant holds", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			_ = must(a.Lock(must(a.Lock(ctx)).Context(ctx))).Unlock(ctx)
		}, []string{leak}},
		{"the inner of two reentrant holds", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			_ = a.Do(ctx, lockAndLeak(a))
		}, []string{"acquired at holdfasttest/leak_test.go:" + leakLine}},
		{"in a peer", func(t testing.TB, client *holdfast.Client, _ holdfast.Lock) {
			must(holdfasttest.NewPeer(t, client).RLock("a").Lock(ctx))
		}, []string{leak}},
		{"members of a multi lock", func(_ testing.TB, client *holdfast.Client, a holdfast.Lock) {
			must(client.MultiLock(client.RLock("b"), a).Lock(ctx))
		}, []string{leak, `leaked a hold of "b"`}},
		{"during an outage", func(t testing.TB, client *holdfast.Client, a holdfast.Lock) {
			must(a.Lock(ctx))
			holdfasttest.Down(t, client)
		}, []string{leak}},
		{"a goroutine that only Close would stop", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			go a.Do(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil })
			synctest.Wait()
		}, []string{leak}},
		{"a goroutine that unlocks soon", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			go a.Do(ctx, func(context.Context) error { time.Sleep(900 * time.Millisecond); return nil })
			synctest.Wait()
		}, nil},
		{"a fixed lease that is about to expire", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			must(a.TryLock(ctx, 0, 100*time.Millisecond))
		}, []string{leak}},
		{"a fixed lease that has expired", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			must(a.TryLock(ctx, 0, time.Minute))
			time.Sleep(time.Minute)
		}, nil},
		{"lost", func(t testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			must(a.TryLock(ctx, 0, time.Minute))
			holdfasttest.Lose(t, a)
		}, nil},
		{"members that a loss ends during the check", func(t testing.TB, client *holdfast.Client, a holdfast.Lock) {
			must(client.MultiLock(a, client.RLock("b")).Lock(ctx))
			time.AfterFunc(10*time.Millisecond, func() { holdfasttest.Lose(t, a) })
		}, nil},
		{"force-unlocked", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			must(a.Lock(ctx))
			_, _ = a.ForceUnlock(ctx)
		}, nil},
		{"a permit that was released by its ID", func(_ testing.TB, client *holdfast.Client, _ holdfast.Lock) {
			permits := client.PermitSemaphore("p", holdfast.WithInitialPermits(1))
			_ = permits.Release(ctx, must(permits.Acquire(ctx, 1, holdfast.WithLease(time.Minute))).Owner())
		}, nil},
		{"given away", func(t testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			if _, err := holdfast.GiveAway(ctx, must(a.Lock(ctx)), time.Minute); err != nil {
				t.Fatalf("GiveAway: %v", err)
			}
		}, nil},
		{"a minimum hold time", func(_ testing.TB, _ *holdfast.Client, a holdfast.Lock) {
			_ = must(a.Lock(ctx, holdfast.WithMinHold(time.Minute))).Unlock(ctx)
		}, nil},
		{"an Unlock that failed", func(t testing.TB, client *holdfast.Client, a holdfast.Lock) {
			hold := must(a.Lock(ctx))
			holdfasttest.Down(t, client)
			if err := hold.Unlock(ctx); !errors.Is(err, holdfast.ErrUnavailable) {
				t.Errorf("got %v, want ErrUnavailable", err)
			}
		}, nil},
		{"closed", func(_ testing.TB, client *holdfast.Client, a holdfast.Lock) {
			must(a.Lock(ctx))
			_ = client.Close()
		}, []string{leakAtClose}},
		{"closed long ago", func(t testing.TB, client *holdfast.Client, a holdfast.Lock) {
			must(a.Lock(ctx))
			_ = client.Close()
			time.Sleep(time.Minute)
			holdfasttest.Lose(t, must(holdfasttest.NewPeer(t, client).RLock("b").Lock(ctx)))
		}, []string{leakAtClose}},
		{"closed, then unlocked", func(_ testing.TB, client *holdfast.Client, a holdfast.Lock) {
			hold := must(a.Lock(ctx))
			_ = client.Close()
			_ = hold.Unlock(ctx)
		}, nil},
		{"closed, then lost", func(t testing.TB, client *holdfast.Client, a holdfast.Lock) {
			must(a.TryLock(ctx, 0, time.Minute))
			_ = client.Close()
			holdfasttest.Lose(t, a)
		}, nil},
	} {
		virtual(t, c.name, func(t *testing.T) {
			wantFailures(t, record(func(t testing.TB) {
				client := holdfasttest.NewClient(t)
				c.test(t, client, client.RLock("a"))
			}), c.want...)
		})
	}
}

// The client's log, here a "hold lost" record, is written to the test's log only if the
// test has failed.
func TestLogIsPrintedOnlyAfterAFailure(t *testing.T) {
	t.Parallel()
	for _, fail := range []bool{false, true} {
		r := record(func(tb testing.TB) {
			holdfasttest.Lose(tb, must(holdfasttest.NewClient(tb).RLock("a").Lock(t.Context())))
			if fail {
				tb.Errorf("failed")
			}
		})
		if got := strings.Contains(strings.Join(r.logs, ""), "hold lost"); got != fail {
			t.Errorf("test failed %v: got the log %q, want a log only after a failure", fail, r.logs)
		}
	}
}

// The test ends while an Unlock is pending during an outage. The cleanup finishes within
// 20 ms of virtual time, and reports no leak.
func TestCleanupDoesNotWaitForAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		wantFailures(t, record(func(tb testing.TB) {
			client := holdfasttest.NewClient(tb)
			hold := must(client.RLock("a").Lock(t.Context()))
			holdfasttest.Down(tb, client)
			go hold.Unlock(t.Context())
			synctest.Wait()
		}))
		wantWithin(t, "the cleanup", start, 20*time.Millisecond)
	})
}

// The member of the first client expires during the check of the second, which runs first.
func TestAMemberThatExpiresDoesNotHideALeakedMultiLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wantFailures(t, record(func(tb testing.TB) {
			a := holdfasttest.NewClient(tb, holdfast.WithWatchdogTimeout(700*time.Millisecond), holdfast.WithDefaultMaxHold(time.Millisecond))
			b := holdfasttest.NewClient(tb)
			must(a.MultiLock(a.RLock("a"), b.RLock("b")).Lock(t.Context()))
		}), `leaked a hold of "b"`)
	})
}
