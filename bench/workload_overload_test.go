package main

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Every library receives the same calls, in time order, and each period has exactly the
// offered load.
func TestArrivalsAreRepeatableAndMatchTheLoad(t *testing.T) {
	arrivals := drawArrivals(100, time.Second, 3*time.Second)
	if !slices.Equal(arrivals, drawArrivals(100, time.Second, 3*time.Second)) {
		t.Error("got different arrivals from two calls, want the same")
	}
	if !slices.IsSortedFunc(arrivals, func(a, b arrival) int { return cmp.Compare(a.At, b.At) }) {
		t.Error("got unsorted arrivals, want them in time order")
	}
	first := slices.IndexFunc(arrivals, func(a arrival) bool { return a.At >= time.Second })
	if second := len(arrivals) - first; first != 100 || second != 300 {
		t.Errorf("got %d and %d calls in the periods, want 100 and 300", first, second)
	}
}

// A quick run ends before any wait times out, so it does not cover this.
func TestAWaitThatTimesOutIsNotAFailure(t *testing.T) {
	redis, err := redistest.Launch()
	if err != nil {
		t.Fatal(err)
	}
	defer redis.Close()
	for _, p := range []peer{holdfastPeer, redislockPeer, redsyncPeer} {
		l, err := p.tuned(redis.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if acquired, err := tryLock(t.Context(), l.Named(p.name), time.Minute); !acquired || err != nil {
			t.Errorf("%s, free lock: got %v and error %v, want true", p.name, acquired, err)
		}
		if acquired, err := tryLock(t.Context(), l.Named(p.name), 50*time.Millisecond); acquired || err != nil {
			t.Errorf("%s, held lock: got %v and error %v, want false and no error", p.name, acquired, err)
		}
	}
}

// A library that serves no call must not disappear from the chart.
func TestTheOverloadChartShowsAThroughputOfZero(t *testing.T) {
	var r report
	r.add(0, holdfastPeer, []reading{{onCurve(20).throughput(plainLock), 0}})
	r.summarize()
	if got := overloadChart.points(&r, holdfastPeer); len(got) != 1 || got[0].X != 20 || got[0].Y != 0 {
		t.Errorf("got points %v, want only (20, 0)", got)
	}
}

func TestOnlyWorkThatFinishesBeforeItsRequestEndsIsCompleted(t *testing.T) {
	const start, timeout = int64(time.Hour), int64(requestTimeout)
	turns := []Turn{
		{Requested: start, Acquired: start + 1, Released: start + timeout - 1},
		{Requested: start, Acquired: start + timeout - 1, Released: start + timeout}, // abandoned
		{Requested: start - 3, Acquired: start - 2, Released: start - 1},             // in the warm-up
		{Requested: start}, // never acquired
	}
	if got := completedPerSecond(turns, span{start, start + int64(2*time.Second)}); got != 0.5 {
		t.Errorf("got %v requests a second, want 0.5", got)
	}
}
