package holdfast

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/google/uuid"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// An Option changes a Client. The zero configuration works.
type Option func(*options)

type options struct {
	watchdog   time.Duration
	tracer     trace.TracerProvider
	meter      metric.MeterProvider
	metricName func(string) string
	logger     *slog.Logger
	retry      func() backoff.BackOff
	mapper     func(string) string
	id         string
	idWasGiven bool
	info       string
	hidden     bool
	sending    script.Options
}

// WithWatchdogTimeout sets the lease of holds that have none of their own. The
// watchdog renews them at a third of it; a process that dies frees its locks after
// at most this long. It need not be the same on all clients, nor that of
// Redisson's lockWatchdogTimeout. At least 100ms. Defaults to 30 seconds.
func WithWatchdogTimeout(lease time.Duration) Option {
	return func(o *options) { o.watchdog = lease }
}

// WithTracerProvider emits the spans lock.acquire, lock.hold and lock.release.
// Defaults to none; pass otel.GetTracerProvider() for the global one.
func WithTracerProvider(provider trace.TracerProvider) Option {
	return func(o *options) { o.tracer = provider }
}

// WithMeterProvider records the metrics that docs/observability.md lists. Defaults
// to none; pass otel.GetMeterProvider() for the global one.
//
// Each name of a lock makes series of its own. The OpenTelemetry SDK keeps 2,000 of them for each metric; it counts
// later ones together, without their names, and alerts do not see those locks. Add WithMetricNames where
// names come from data, as orders:42 does.
func WithMeterProvider(provider metric.MeterProvider) Option {
	return func(o *options) { o.meter = provider }
}

// WithMetricNames sets what metrics call a lock, so that names that come from data make few series: orders
// for orders:42, orders:43 and so on. An empty result leaves the name out. A multi or quorum lock is
// called by its members, each result once: multi(orders, users). Spans, errors and the log keep the whole name.
// Defaults to the name itself.
//
// The function is called once for each lock that a call wants, before anything is sent, and at once from many goroutines. If it
// panics, the call goes on, the lock has no name in metrics, and the log tells of the first time. Without
// WithMeterProvider it is never called.
func WithMetricNames(metricName func(name string) string) Option {
	return func(o *options) { o.metricName = metricName }
}

// WithLogger logs what no caller is told: renewals without an answer, locks that
// were freed without a message, a Close with open holds. Defaults to slog.Default(), as it is
// when a line is written.
func WithLogger(logger *slog.Logger) Option {
	return func(o *options) { o.logger = logger }
}

// WithRetry sets the pauses before sending again what Redis certainly did not
// execute (it was down, loading, busy, failing over) and before a waiter asks
// again after an answer was lost. policy is called for every operation anew, because
// a BackOff has state; where it returns backoff.Stop the operation ends with the
// last error. backoff's exponential policy does so by itself after 15 minutes of errors, even if
// nothing else bounds the call: give it backoff.WithMaxElapsedTime(0) to go on. PolicyOf takes
// policies of other makes. A single attempt (wait 0) is not sent again. Defaults to exponential
// pauses from 10 milliseconds to 1 second, with jitter, until ctx or wait ends.
func WithRetry(policy func() backoff.BackOff) Option {
	return func(o *options) { o.retry = policy }
}

// WithNameMapper changes every lock's name into its key in Redis, as Redisson's
// NameMapper does: a prefix for an environment, say. It is called at once from
// many goroutines, and must return the same key for the same name. Defaults to the
// name itself.
func WithNameMapper(mapper func(name string) string) Option {
	return func(o *options) { o.mapper = mapper }
}

// WithClientID sets the first part of each owner, which is seen in Redis. It must
// belong to this client alone, or two clients would take each other's locks for
// their own: at most 64 letters, digits, "-", "_" and ".", and no version-4 UUID,
// because by that a Redisson client is told apart. Owners are then numbered from a random
// number on, because an earlier process of that id may have left a lock. Defaults to a new version-7 UUID.
func WithClientID(id string) Option {
	return func(o *options) { o.id, o.idWasGiven = id, true }
}

// WithClientInfo gives the client a name of your own, "checkout, eu-1" say, for people on call: "holdfast show" tells it with a lock. An
// empty name has the client tell nothing of itself, and hear nothing: it learns that its lock was freed by force at its next renewal.
//
// A client that has had a lock, or waited for one, for a third of the watchdog's lease, and 3 seconds at least, keeps a key of its own in
// Redis for as long as that lasts: holdfast_client: and its id, through the name mapper. It says on which host it runs, as which process
// and program, and what it has and waits for since when. Defaults to a client without a name of yours.
func WithClientInfo(name string) Option {
	return func(o *options) { o.info, o.hidden = name, name == "" }
}

// WithoutBatching sends the operations of different locks as separate script calls.
// They still share pipelines. A MultiLock then acquires its members one by one, and
// RESTORE is not used.
//
// Use it behind a sharding proxy. By default the client combines locks only after a
// probe has shown that their keys reach one server, but a probe cannot detect every
// routing rule; see docs/deployments.md.
func WithoutBatching() Option { return func(o *options) { o.sending.NoBatching = true } }

// WithoutRestore acquires every lock with a script. By default, a client whose plain
// locks are almost always free acquires them with RESTORE, which is cheaper for Redis
// but can cause an occasional BUSYKEY error in hooks and server statistics.
func WithoutRestore() Option { return func(o *options) { o.sending.NoRestore = true } }

// WithLease makes Redis free the lock after this long unless it is unlocked
// or extended before. The hold itself ends a little sooner, by 1 % of the lease but
// at least 10 ms, so that it is over when somebody else gets the lock. It is not
// renewed, and so a deleted key shows only at Unlock, Extend or its end. From
// one millisecond to ten years, rounded up to milliseconds; 0 is the watchdog.
// Defaults to the watchdog.
func WithLease(lease time.Duration) AcquireOption { return locking.WithLease(lease) }

// WithWait bounds the waiting for another owner; when it runs out, the call
// returns ErrNotAcquired. From a millisecond to ten years. Whatever is shorter is a single attempt,
// also 0 and a negative wait, so time.Until(deadline) may be given as it is. The wait bounds Redis's
// answers too: one of a few milliseconds may end with ErrUnavailable. Defaults to waiting until ctx ends.
func WithWait(wait time.Duration) AcquireOption { return locking.WithWait(wait) }

// WithMaxHold stops the watchdog's renewal this long after the acquisition;
// the hold then ends, lost, with its trust window. For work that must not hold
// a lock for ever when it hangs. No effect on a hold with WithLease. Defaults to no
// limit.
func WithMaxHold(limit time.Duration) AcquireOption { return locking.WithMaxHold(limit) }

// WithPolling makes the lock wait by trying again after the pauses of a policy,
// and never subscribe: Redisson's spin lock. policy is called for every waiter
// anew, because a BackOff has state. The pauses are the policy's own, from the
// first failed attempt on; ctx and wait bound them, and a policy that returns
// backoff.Stop ends the waiting with ErrNotAcquired. backoff's exponential policy does so
// by itself after 15 minutes, even if nothing else bounds the call: give it
// backoff.WithMaxElapsedTime(0) to wait on. PolicyOf takes policies of other makes.
// Defaults to waiting for messages.
func WithPolling(policy func() backoff.BackOff) LockOption { return locking.WithPolling(policy) }

// WithWaiterLease sets how long a fair lock's waiter that died keeps its place
// in the queue. While it lives its place is renewed, at a third of this or every 5 seconds,
// whichever is shorter. Use the same for all clients of a lock. Only a fair lock has a
// queue: with any other kind it is an error of the lock's first call. Defaults to 15 seconds.
func WithWaiterLease(lease time.Duration) LockOption { return locking.WithWaiterLease(lease) }

// WithMinHold keeps the lock for at least this long from its acquisition, also after Unlock or the death of the
// process. Unlock does not wait for that. It is for a job that runs once a tick, on machines whose clocks differ:
//
//	err := lock.Do(ctx, job, holdfast.WithWait(0), holdfast.WithMinHold(tick/2))
//
// WithWait(0) belongs to it, or the other machines wait and run the job after the first one. Take more than the
// clocks differ by, and less than a tick, or the next tick finds the lock taken. Work that takes longer is renewed
// as ever; a shorter WithLease is made as long. ForceUnlock frees the lock at once.
//
// From one millisecond to ten years; 0 is none. RLock, FairLock and FencedLock honour it, and a MultiLock of them;
// with any other it is an error of the call. Defaults to none: Unlock frees the lock.
func WithMinHold(least time.Duration) AcquireOption { return locking.WithMinHold(least) }

// WithRenewedLease sets the lease of this lock's holds that have none of their own, as WithWatchdogTimeout does
// for all locks of a client. The watchdog renews them at a third of it. Take a short one for a leader that is to
// be replaced soon after its death. All locks of one name and both semaphores honour it. At least 100ms. Defaults
// to the client's.
func WithRenewedLease(lease time.Duration) LockOption { return locking.WithRenewedLease(lease) }

// WithoutReentry makes a lock whose holds are never re-entered: a call with a context of one of them returns
// ErrDeadlock at once. So work that fans out under the lock can be given the hold's context, which ends with the
// hold, and nobody gets in twice. It is enough if one of the two was made so: the Lock of the hold, or that of the
// call. RLock, FairLock, FencedLock and ReadWriteLock honour it. Defaults to re-entrant.
func WithoutReentry() LockOption { return locking.WithoutReentry() }

// WithInitialPermits has a semaphore begin with n permits: whoever acquires first sets them, if nobody
// has, also after Redis has lost them. A semaphore that has permits keeps what it has, whatever n the
// next release of a program comes with: AddPermits changes it, or PermitSemaphore.SetPermits. From 1 to
// 2147483647. Semaphore and PermitSemaphore honour it. Defaults to none: the permits are set by
// TrySetPermits or by a Java process, and until then Acquire waits.
func WithInitialPermits(n int) LockOption { return locking.WithInitialPermits(n) }

// WithTokenRetention has Redis forget a fenced lock's last token this long after the last
// acquisition, so that locks with ever new names leave nothing behind. Tokens go on growing after
// that, because they follow the server's clock. Not for a name that Java processes lock too:
// theirs would begin at 1 again. From one millisecond to ten years. FencedLock honours it. Defaults
// to keeping it for ever, as Redisson does.
func WithTokenRetention(after time.Duration) LockOption { return locking.WithTokenRetention(after) }

// askMetricName is the function of WithMetricNames, which may panic: that costs a lock its name in metrics,
// and is told once.
func (o *options) askMetricName() func(string) string {
	if o.metricName == nil {
		return nil
	}
	var told sync.Once
	return func(name string) (called string) {
		defer func() {
			if reason := recover(); reason != nil {
				told.Do(func() { o.warn("the function passed to WithMetricNames panicked", "lock", name, "error", fmt.Sprint(reason)) })
			}
		}()
		return o.metricName(name)
	}
}

func (o *options) warn(msg string, args ...any) { o.logger.Warn("holdfast: "+msg, args...) }

func newOptions(opts []Option) (*options, error) {
	o := &options{
		watchdog: 30 * time.Second,
		logger:   defaultLogger(),
		retry:    defaultRetry,
		mapper:   func(name string) string { return name },
	}
	for i, opt := range opts {
		if opt == nil {
			return nil, fmt.Errorf("holdfast: option %d of %d is nil", i+1, len(opts))
		}
		opt(o)
	}
	if !o.idWasGiven {
		id, err := uuid.NewV7()
		if err != nil {
			return nil, fmt.Errorf("holdfast: generate a random client ID: %w", err)
		}
		o.id = id.String()
	}
	return o, o.validate()
}

// validate refuses nonsense by name.
func (o *options) validate() error {
	switch {
	case o.watchdog < locking.LeastRenewed:
		return fmt.Errorf("%w: WatchdogTimeout must be at least %v, got %v", ErrInvalidDuration, locking.LeastRenewed, o.watchdog)
	case o.watchdog > locking.MaxDuration:
		return fmt.Errorf("%w: WatchdogTimeout must be at most ten years, got %v", ErrInvalidDuration, o.watchdog)
	case o.logger == nil:
		return errors.New("holdfast: WithLogger needs a logger, got nil")
	case o.retry == nil:
		return errors.New("holdfast: WithRetry needs a function that returns a BackOff, got nil")
	case o.retry() == nil:
		return errors.New("holdfast: the function passed to WithRetry returned a nil BackOff")
	case o.mapper == nil:
		return errors.New("holdfast: WithNameMapper needs a function, got nil")
	}
	return validateID(o.id)
}

func validateID(id string) error {
	if id == "" || len(id) > 64 || strings.Trim(id, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.") != "" {
		return fmt.Errorf(`holdfast: WithClientID needs 1 to 64 letters, digits, "-", "_" or ".", got %q`, id)
	}
	if u, err := uuid.Parse(id); err == nil && u.Version() == 4 {
		return fmt.Errorf("holdfast: WithClientID must not be a version-4 UUID, which identifies a Redisson client, got %s", id)
	}
	return nil
}

func defaultRetry() backoff.BackOff {
	return backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(10*time.Millisecond),
		backoff.WithMaxInterval(time.Second),
		backoff.WithMultiplier(2),
		backoff.WithMaxElapsedTime(0),
	)
}
