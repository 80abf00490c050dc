package examples_test

import (
	"context"
	"errors"
	"io"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// expiredLease is how the TryLock sample must report that the work took too long.
const expiredLease = "holdfast: hold lost: its fixed lease of 10s expired"

// guideSamples returns the samples that have the results of Do, by name.
func guideSamples(client *holdfast.Client) map[string]sample {
	order, prices := client.RLock("lock:orders:42"), client.ReadWriteLock("lock:prices")
	return map[string]sample{
		"RLock": {order, func(ctx context.Context, work task) error {
			return updateOrder(ctx, client, "42", work)
		}},
		"TryLock": {order, func(ctx context.Context, work task) error {
			return readmeTryLock(ctx, order, work)
		}},
		"retryable lock": {client.RLock("lock:report"), func(ctx context.Context, work task) error {
			return retryFiveTimes(ctx, client, work)
		}},
		"FairLock": {client.FairLock("lock:printer"), func(ctx context.Context, work task) error {
			return printInTurn(ctx, client, work)
		}},
		"MultiLock": {client.RLock("lock:accounts:b"), func(ctx context.Context, work task) error {
			return transfer(ctx, client, "a", "b", work)
		}},
		"FencedLock": {client.FencedLock("lock:ledger"), func(ctx context.Context, work task) error {
			return writeLedger(ctx, client, func(ctx context.Context, _ int64) error { return work(ctx) })
		}},
		"read lock": {prices.ReadLock(), func(ctx context.Context, work task) error {
			return usePrices(ctx, client, true, work)
		}},
		"write lock": {prices.WriteLock(), func(ctx context.Context, work task) error {
			return usePrices(ctx, client, false, work)
		}},
		"Semaphore": {
			client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3)),
			func(ctx context.Context, work task) error { return useGPU(ctx, client, work) },
		},
	}
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// withClient runs test in virtual time.
func withClient(t *testing.T, test func(*testing.T, *holdfast.Client)) {
	synctest.Test(t, func(t *testing.T) { test(t, holdfasttest.NewClient(t)) })
}

func mustNotRun(t *testing.T) task {
	return func(context.Context) error {
		t.Error("the work ran, although it was not admitted")
		return nil
	}
}

func untilCanceled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// discardLog silences the standard log until the test ends, which must not be parallel.
func discardLog(t *testing.T) {
	previous := log.Writer()
	log.SetOutput(io.Discard)
	t.Cleanup(func() { log.SetOutput(previous) })
}

func TestGuideSamplesHaveTheResultsOfDo(t *testing.T) {
	t.Parallel()
	for name := range guideSamples(holdfasttest.NewClient(t)) {
		t.Run(name, func(t *testing.T) {
			outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
				err := guideSamples(s.Client)[name].run(t.Context(), s.Work)
				wantError(t, "result", err, outage.WantError(when))
			})
			withClient(t, func(t *testing.T, client *holdfast.Client) {
				s := guideSamples(client)[name]
				free := holdfasttest.Busy(t, s.target)
				wantError(t, "busy", s.run(t.Context(), mustNotRun(t)), holdfast.ErrNotAcquired)
				free()

				failure := errors.New("declined")
				wantError(t, "failed work", s.run(t.Context(), func(context.Context) error { return failure }), failure)

				err := s.run(t.Context(), func(context.Context) error {
					holdfasttest.Lose(t, s.target)
					return nil
				})
				wantError(t, "a loss that the work ignores", err, holdfast.ErrLost)
			})
		})
	}
}

func TestTryLockSampleReportsAnExpiredLease(t *testing.T) {
	for name, work := range map[string]task{
		"the work stops":               untilCanceled,
		"the work ignores its context": func(context.Context) error { time.Sleep(11 * time.Second); return nil },
	} {
		withClient(t, func(t *testing.T, client *holdfast.Client) {
			err := readmeTryLock(t.Context(), client.RLock("lock:orders:42"), work)
			if !errors.Is(err, holdfast.ErrLost) || !strings.Contains(err.Error(), expiredLease) {
				t.Errorf("%s: got %v, want %q", name, err, expiredLease)
			}
		})
	}
}

func TestTryLockSampleUnlocksAfterAPanic(t *testing.T) {
	order := holdfasttest.NewClient(t).RLock("lock:orders:42")
	defer func() {
		if recover() == nil {
			t.Error("got no panic, want that of the work")
		}
		if locked, err := order.IsLocked(t.Context()); locked || err != nil {
			t.Errorf("IsLocked: got %v, %v, want false", locked, err)
		}
	}()
	_ = readmeTryLock(t.Context(), order, func(context.Context) error { panic("bug") })
}

func TestFairLockSampleServesProcessesInOrder(t *testing.T) {
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		free := holdfasttest.Busy(t, client.FairLock("lock:printer"))
		var jobs sync.WaitGroup
		var turn atomic.Int32
		for i := range int32(4) {
			peer := holdfasttest.NewPeer(t, client)
			jobs.Go(func() {
				wantError(t, "print", printInTurn(t.Context(), peer, func(context.Context) error {
					if got := turn.Add(1) - 1; got != i {
						t.Errorf("got turn %d, want %d", got, i)
					}
					return nil
				}), nil)
			})
			synctest.Wait()
		}
		free()
		jobs.Wait()
	})
}

// mostConcurrent starts all calls together, and returns how many worked at the same time.
func mostConcurrent(t *testing.T, calls int, call func(i int, work task) error) int32 {
	var callers sync.WaitGroup
	var active atomic.Int32
	seen := make([]int32, calls)
	for i := range calls {
		callers.Go(func() {
			wantError(t, "call", call(i, func(context.Context) error {
				seen[i] = active.Add(1)
				defer active.Add(-1)
				time.Sleep(100 * time.Millisecond)
				return nil
			}), nil)
		})
	}
	callers.Wait()
	return slices.Max(seen)
}

// The transfers go in both directions, and from an account to itself.
func TestGuideSamplesAdmitTheStatedNumberOfCallers(t *testing.T) {
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		ctx, accounts := t.Context(), []string{"a", "b", "a", "a", "b", "a"}
		for name, c := range map[string]struct {
			want int32
			call func(i int, work task) error
		}{
			"transfers": {1, func(i int, work task) error { return transfer(ctx, client, accounts[i], accounts[i+1], work) }},
			"readers":   {5, func(_ int, work task) error { return usePrices(ctx, client, true, work) }},
			"writers":   {1, func(_ int, work task) error { return usePrices(ctx, client, false, work) }},
			"semaphore": {3, func(_ int, work task) error { return useGPU(ctx, client, work) }},
		} {
			if got := mostConcurrent(t, 5, c.call); got != c.want {
				t.Errorf("%s: got %d concurrent callers, want %d", name, got, c.want)
			}
		}
	})
}

func TestFencedLockSampleWritesIncreasingTokens(t *testing.T) {
	client := holdfasttest.NewClient(t)
	var last int64
	for range 2 {
		wantError(t, "write", writeLedger(t.Context(), client, func(_ context.Context, token int64) error {
			if token <= last {
				t.Errorf("got token %d, want more than %d", token, last)
			}
			last = token
			return nil
		}), nil)
	}
}

// One server is down throughout, so the outage of another one ends the majority.
func TestRedLockSampleNeedsAMajority(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		up, down := holdfasttest.NewClient(t), holdfasttest.NewClient(t)
		holdfasttest.Down(t, down)
		wantError(t, "result", runBilling(t.Context(), down, up, s.Client, s.Work), outage.WantError(when))
	})
}

func TestPermitSemaphoreSampleReleasesInAnotherProcess(t *testing.T) {
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		ctx, worker := t.Context(), holdfasttest.NewPeer(t, client)
		reserve := func(want error) string {
			t.Helper()
			id, err := reserveExport(ctx, client)
			wantError(t, "reserve", err, want)
			return id
		}
		ids := []string{reserve(nil), reserve(nil), reserve(nil)}
		reserve(holdfast.ErrNotAcquired)
		wantError(t, "release", finishExport(ctx, worker, ids[0]), nil)
		wantError(t, "second release", finishExport(ctx, worker, ids[0]), holdfast.ErrNotHeld)
		reserve(nil)

		time.Sleep(time.Hour + time.Second)
		wantError(t, "late release", finishExport(ctx, worker, ids[1]), holdfast.ErrNotHeld)
		holdfasttest.Down(t, client)
		reserve(holdfast.ErrUnavailable)
		wantError(t, "release in an outage", finishExport(ctx, worker, ids[2]), holdfast.ErrUnavailable)
	})
}

func TestLatchSampleWaitsForEveryPart(t *testing.T) {
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		worker := holdfasttest.NewPeer(t, client)
		run := func(finished ...string) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return runImport(ctx, client, "7", 2, func() {
				for _, part := range finished {
					wantError(t, "finish", finishPart(ctx, worker, "7", part), nil)
				}
			})
		}
		wantError(t, "one part twice", run("a", "a"), context.DeadlineExceeded)
		wantError(t, "the other part, after a restart", run("b"), nil)
		holdfasttest.Down(t, client)
		wantError(t, "outage", run(), holdfast.ErrUnavailable)
	})
}

func TestRateLimiterSampleSendsOnlyWithAPermit(t *testing.T) {
	outage.RunWithoutHold(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		wantError(t, "result", sendMail(t.Context(), s.Client, s.Work), outage.WantError(when))
	})
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		for range 10 {
			wantError(t, "within the rate", sendMail(t.Context(), client, succeed), nil)
		}
		err := sendMail(t.Context(), client, mustNotRun(t))
		var limit *holdfast.RateLimitError
		if !errors.As(err, &limit) || !errors.Is(err, holdfast.ErrNotAcquired) {
			t.Fatalf("got %v, want a RateLimitError that matches ErrNotAcquired", err)
		}
		time.Sleep(limit.RetryAfter)
		wantError(t, "after RetryAfter", sendMail(t.Context(), client, succeed), nil)
	})
}

func TestLeadSampleHasOneLeaderBeforeAndAfterAnOutage(t *testing.T) {
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		ctx, stop := context.WithCancel(t.Context())
		var candidates sync.WaitGroup
		var leaders atomic.Int32
		for range 2 {
			peer := holdfasttest.NewPeer(t, client)
			candidates.Go(func() {
				wantError(t, "Lead", leadScheduler(ctx, peer, func(ctx context.Context) error {
					leaders.Add(1)
					defer leaders.Add(-1)
					return untilCanceled(ctx)
				}), nil)
			})
		}
		wantLeaders := func(when string, want int32) {
			time.Sleep(6 * time.Second)
			if got := leaders.Load(); got != want {
				t.Errorf("%s the outage: got %d leaders, want %d", when, got, want)
			}
		}
		wantLeaders("before", 1)
		holdfasttest.Down(t, client)
		wantLeaders("during", 0)
		holdfasttest.Up(t, client)
		wantLeaders("after", 1)
		stop()
		candidates.Wait()
	})
}

// With the default policy, the call would retry until its context is done.
// The policy's five pauses take 6.6 s on average, and between half and 1.5 times as long.
func TestRetryableLockSampleStopsWithItsPolicy(t *testing.T) {
	withClient(t, func(t *testing.T, client *holdfast.Client) {
		free := holdfasttest.Busy(t, client.RLock("lock:report"))
		start := time.Now()
		wantError(t, "a lock that stays busy", retryFiveTimes(t.Context(), client, mustNotRun(t)), holdfast.ErrNotAcquired)
		if got := time.Since(start); got < 3*time.Second || got > 10*time.Second {
			t.Errorf("got a refusal after %v, want between 3 s and 10 s", got)
		}
		time.AfterFunc(time.Second, free)
		wantError(t, "a lock that becomes free", retryFiveTimes(t.Context(), client, succeed), nil)
	})
}

func TestRetrySampleGivesUpWhileRedisIsUnavailable(t *testing.T) {
	discardLog(t)
	server := miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer rdb.Close()
	client, err := newClientWithRetryPolicy(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	order := client.RLock("lock:orders:42")

	server.SetError("LOADING Redis is loading the dataset in memory")
	wantError(t, "while Redis loads", order.Do(ctx, mustNotRun(t)), holdfast.ErrUnavailable)
	server.SetError("")
	wantError(t, "afterwards, with the same context", order.Do(ctx, succeed), nil)
}
