package options

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// This file has the probes. Each reports whether it observes the behavior in its name.

const (
	instant = 50 * time.Millisecond // enough for a call that does not wait
	short   = time.Second           // the lease or limit that the options set
	label   = "billing"             // the text that the options set
)

func isFreeForOthers(t *trial) bool { return t.otherUser().wait(t.Ctx(), instant) == nil }

func expiresSoonAfterClose(t *trial) bool {
	t.hold(t.user)
	t.close()
	time.Sleep(short)
	return isFreeForOthers(t)
}

func expiresWhileHeld(t *trial) bool {
	t.hold(t.user)
	time.Sleep(2 * short)
	return isFreeForOthers(t)
}

func staysBusyAfterUnlock(t *trial) bool {
	t.holdAndUnlock()
	return !isFreeForOthers(t)
}

func outlivesItsCaller(t *trial) bool {
	ctx, cancel := context.WithCancel(t.Ctx())
	defer cancel()
	return t.do(ctx, func(ctx context.Context) error { cancel(); time.Sleep(2 * time.Second); return ctx.Err() }) == nil
}

func staysBusyLongAfterAnInterruption(t *trial) bool {
	t.WantError("Do", t.do(t.Ctx(), func(context.Context) error { return context.Canceled }), context.Canceled)
	time.Sleep(time.Second)
	return !isFreeForOthers(t)
}

func leavesNoKeys(t *trial) bool {
	t.holdAndUnlock()
	time.Sleep(2 * time.Minute)
	return len(t.list("KEYS", "*orders*")) == 0
}

func givesUpWhenBusy(t *trial) bool {
	t.hold(t.otherUser())
	return !errors.Is(t.wait(t.Ctx(), 2*short), context.Canceled)
}

func givesUpInAnOutage(t *trial) bool {
	t.outage.Store(true)
	defer t.outage.Store(false)
	return !errors.Is(t.wait(t.Ctx(), short), context.Canceled)
}

func logsAnOutage(t *trial) bool {
	t.outage.Store(true)
	defer t.outage.Store(false)
	_ = t.wait(t.Ctx(), 15*time.Second)
	return len(t.log.Lines(t, fixture.UnavailableMessage)) > 0
}

func logsItsSiteUnderLoad(t *trial) bool {
	invalid := t.clients[0].RLock("")
	for range 1000 { // uses up this second's call sites
		_, _ = invalid.Lock(t.Context())
	}
	if h := t.hold(t.user); h != nil {
		t.Exec("FLUSHALL")
		t.WantError("Unlock", h.Unlock(t.Ctx()), holdfast.ErrLost)
	}
	return strings.Contains(fmt.Sprint(t.log.Lines(t, "holdfast: hold lost")), "trial_test.go")
}

func emitsSpans(t *trial) bool {
	t.WantError("acquire", t.wait(t.Ctx(), instant), nil)
	return len(t.recorder.Spans.Ended()) > 0
}

func recordsMetricsFor(name string) func(*trial) bool {
	return func(t *trial) bool {
		t.WantError("acquire", t.wait(t.Ctx(), instant), nil)
		var metrics metricdata.ResourceMetrics
		_ = t.recorder.Reader.Collect(t.Ctx(), &metrics) // fails without a provider
		return strings.Contains(fmt.Sprint(metrics.ScopeMetrics), name)
	}
}

func labelsItsKeys(t *trial) bool {
	t.hold(t.user)
	return len(t.list("KEYS", "*orders*")) == len(t.list("KEYS", "*"+label+"orders*"))
}

func storesTheLabel(t *trial) bool {
	t.hold(t.user)
	return t.isStored(label)
}

func sendsTheLabelInALongCall(t *trial) bool {
	const long = 11 * time.Second // until client info is published
	if t.hold(t.user) != nil {
		time.Sleep(long)
	} else {
		t.WantError("the wait", t.wait(t.Context(), long), context.Canceled)
	}
	return t.sent(func(command string) bool { return strings.Contains(command, label) }) > 0
}

func waitsWithoutSubscribing(t *trial) bool {
	return t.whileWaiting(short, func() bool { return len(t.list("PUBSUB", "CHANNELS", "*orders*")) == 0 })
}

func renewsItsQueueEntryOften(t *trial) bool {
	return t.whileWaiting(4*short, func() bool {
		return t.sent(func(command string) bool { return strings.Contains(command, "orders") }) >= 12
	})
}

func breaksADeadlock(t *trial) bool {
	ctx, cancel := context.WithCancel(t.Ctx())
	var other sync.WaitGroup
	defer other.Wait()
	defer cancel()
	outer, otherCtx := t.MustLock(t.clients[0].RLock("users")), ctx
	if h := t.hold(t.otherUser()); h != nil {
		otherCtx = h.Context(ctx)
	}
	other.Go(func() { _, _ = t.rival.clients[0].RLock("users").Lock(otherCtx) })
	return errors.Is(t.wait(outer.Context(ctx), fixture.DetectionLimit), holdfast.ErrDeadlock)
}

func refusesReentry(t *trial) bool {
	return errors.Is(t.wait(t.hold(t.user).Context(t.Ctx()), instant), holdfast.ErrDeadlock)
}

var numberedName = regexp.MustCompile(`orders\d+`)

func sendsEachNameSeparately(t *trial) bool {
	for round := range 2 { // the first one makes the client probe the server
		var calls sync.WaitGroup
		for i := range 12 {
			calls.Go(func() {
				_, err := t.acquire(t.Context(), fmt.Sprintf("orders%d%d", round, i))
				t.WantError("acquire", err, nil)
			})
		}
		calls.Wait()
		time.Sleep(instant)
	}
	return t.sent(func(command string) bool { return len(slices.Compact(numberedName.FindAllString(command, -1))) > 1 }) == 0
}

func avoidsRestore(t *trial) bool {
	t.StartRestoring(t.clients[0], "warm-up")
	t.hold(t.user)
	return t.sent(func(command string) bool { return strings.HasPrefix(command, "restore orders") }) == 0
}

// findsTheServerUnavailable relies on a server that was just flushed and has no replica.
func findsTheServerUnavailable(t *trial) bool {
	ctx, cancel := context.WithTimeout(t.Ctx(), instant)
	defer cancel()
	_, err := t.acquire(ctx, "orders")
	return errors.Is(err, holdfast.ErrUnavailable)
}

func acquiresAfterAFlush(t *trial) bool {
	t.hold(t.user)
	t.Exec("FLUSHALL")
	return !findsTheServerUnavailable(t)
}

func setsItsPermits(t *trial) bool {
	t.noPermits = true
	return t.wait(t.Ctx(), instant) == nil
}

func raisesTheRate(t *trial) bool {
	t.hold(t.otherUser())
	t.WantError("SetRate", t.Client.RateLimiter("orders", 1, time.Minute).SetRate(t.Ctx(), 1, time.Minute), nil)
	t.extraRate = 1
	return t.wait(t.Ctx(), instant) == nil
}
