package watchdog

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"github.com/holdfast-go/holdfast/internal/script"
)

const many = 100_000

type benchLease struct {
	entry Entry
	done  chan struct{}
	keys  []string
}

func (l *benchLease) Renewal() script.Op              { return script.Op{Keys: l.keys} }
func (l *benchLease) Renewed(script.Reply, time.Time) { l.done <- struct{}{} }
func (l *benchLease) Lapsed()                         {}

// fill schedules the leases. Their renewals are an hour away and spread over ten seconds.
func fill(w *Watchdog, leases []benchLease) {
	now := time.Now().Add(time.Hour)
	for i := range leases {
		at := now.Add(rand.N(10 * time.Second))
		w.Put(&leases[i].entry, &leases[i], Schedule{RenewAt: at, Retry: time.Second, Deadline: at.Add(20 * time.Second)})
	}
}

// replyToAll is a Send that confirms every renewal immediately.
func replyToAll(ops []script.Op, onReply func([]script.Reply, time.Time)) func(time.Duration) bool {
	replies := make([]script.Reply, len(ops))
	for i := range replies {
		replies[i] = renewed
	}
	go onReply(replies, time.Now())
	return func(time.Duration) bool { return false }
}

// BenchmarkRemovePut measures an unlock and a lock while 100,000 leases are scheduled.
func BenchmarkRemovePut(b *testing.B) {
	w := New(replyToAll, shard)
	defer w.Close()
	leases := make([]benchLease, many)
	fill(w, leases)
	at := time.Now().Add(time.Hour)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		l := &leases[i*7919%many]
		w.Remove(&l.entry)
		w.Put(&l.entry, l, Schedule{RenewAt: at.Add(10 * time.Second), Retry: time.Second, Deadline: at.Add(30 * time.Second)})
	}
}

// BenchmarkReschedule measures rescheduling 100,000 leases.
func BenchmarkReschedule(b *testing.B) {
	w := New(replyToAll, shard)
	defer w.Close()
	leases := make([]benchLease, many)
	for b.Loop() {
		fill(w, leases)
	}
}

// BenchmarkPutRemoveAlone measures a lock and an unlock while no other lease is
// scheduled.
func BenchmarkPutRemoveAlone(b *testing.B) {
	w := New(replyToAll, shard)
	defer w.Close()
	l := &benchLease{}
	b.ReportAllocs()
	for b.Loop() {
		now := time.Now()
		w.Put(&l.entry, l, Schedule{RenewAt: now.Add(10 * time.Second), Retry: time.Second, Deadline: now.Add(30 * time.Second)})
		w.Remove(&l.entry)
	}
}

// BenchmarkMemory reports the watchdog's memory per lease, excluding the lease itself.
func BenchmarkMemory(b *testing.B) {
	var before, after runtime.MemStats
	leases := make([]benchLease, many)
	for b.Loop() {
		runtime.GC()
		runtime.ReadMemStats(&before)
		w := New(replyToAll, shard)
		fill(w, leases)
		runtime.GC()
		runtime.ReadMemStats(&after)
		w.Close()
		clear(leases)
	}
	b.ReportMetric(float64(unsafe.Sizeof(Entry{})), "entry-B")
	b.ReportMetric(float64(int64(after.HeapAlloc-before.HeapAlloc))/many, "heap-B/lease")
}

// BenchmarkRound measures a round of 100,000 renewals that are due at the same time, up
// to the last reply.
func BenchmarkRound(b *testing.B) {
	done := make(chan struct{}, many)
	w := New(replyToAll, shard)
	defer w.Close()
	leases := make([]benchLease, many)
	for i := range leases {
		leases[i] = benchLease{done: done, keys: []string{"k"}}
	}
	for b.Loop() {
		now := time.Now()
		for i := range leases {
			w.Put(&leases[i].entry, &leases[i], Schedule{RenewAt: now, Retry: time.Minute, Deadline: now.Add(time.Hour)})
		}
		for range many {
			<-done
		}
	}
}
