package backend

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// The receipt that ends a grace period early usually comes within receiptWindow, or not at all.
// The client looks for it at short intervals until then, and at doubling ones afterward.
const (
	firstReceiptPoll = 20 * time.Millisecond
	maxReceiptPoll   = 160 * time.Millisecond
	receiptWindow    = 1500 * time.Millisecond
)

// watchGrace logs that the server of marker has begun a grace period, and looks for its early end.
func (b *Backend) watchGrace(marker string, grace *script.RecoveryError) {
	args := []any{"until", grace.Until}
	if server := cmp.Or(b.Topology.ServerOf(marker), b.Server.Address()); server != "" {
		args = append(args, "server", server)
	}
	b.Warn("Redis may have lost locks in a restart, failover or flush; new locks wait for the failover grace period", args...)
	if !grace.AwaitsReceipt {
		return
	}
	go func() { // ends with the period, or with Close; the Redis client's timeouts bound FetchReceipt
		for pause := firstReceiptPoll; pause < grace.Left(); pause *= 2 {
			if time.Since(grace.Since) < receiptWindow {
				pause = min(pause, maxReceiptPoll)
			}
			if !b.Sleep(b.Running, pause, grace.Ended()) || !b.Confirmer.AwaitsReceipt(marker) {
				return
			}
			b.Confirmer.FetchReceipt(marker)
			b.identifyMaster(marker, false)
		}
	}()
}

// witnessTimeout limits the wait for a witness that only decides how a loss is handled.
const witnessTimeout = 500 * time.Millisecond

// protectionQueries has the callbacks of Protection that await a witness, by server.
type protectionQueries struct {
	mu      sync.Mutex
	waiting map[string][]func(until time.Time)
	running []chan struct{} // each is closed when the callbacks of one witness have returned
}

// Protection calls decide with the result of script.Confirmer.Protection. If that needs a witness,
// it does so from another goroutine within witnessTimeout, with the zero time after a failure.
// Concurrent calls for one server share that witness and goroutine.
func (b *Backend) Protection(key string, decide func(until time.Time)) {
	if until, known := b.Confirmer.Protection(key); known {
		decide(until)
		return
	}
	q, server := &b.protections, b.Topology.ServerOf(key)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting == nil {
		q.waiting = map[string][]func(time.Time){}
	}
	if q.waiting[server] = append(q.waiting[server], decide); len(q.waiting[server]) > 1 {
		return
	}
	done := make(chan struct{})
	q.running = append(slices.DeleteFunc(q.running, func(c chan struct{}) bool { return IsClosed(c) }), done)
	b.Background.Add()
	go func() { // Close stops it and waits for it
		defer b.Background.Remove()
		defer close(done)
		ctx, cancel := context.WithTimeout(b.Holding, witnessTimeout)
		defer cancel()
		witness := b.Confirmer.ProtectingWitness(key)
		until := witness.Protection(b.sendWitness(ctx, witness))
		q.mu.Lock()
		waiting := q.waiting[server]
		delete(q.waiting, server)
		q.mu.Unlock()
		for _, decide := range waiting {
			decide(until)
		}
	}()
}

// AwaitProtections waits until the callbacks of all earlier calls of Protection have returned, which
// takes at most witnessTimeout. A batch worker must not call it.
func (b *Backend) AwaitProtections() {
	b.protections.mu.Lock()
	running := slices.Clone(b.protections.running)
	b.protections.mu.Unlock()
	for _, done := range running {
		<-done
	}
}

// sendWitness returns the reply to w. Unlike Exec, it does not extend the failover watch.
func (b *Backend) sendWitness(ctx context.Context, w *script.Witness) script.Reply {
	return b.exec(ctx, b.Sender.BackgroundContext, nil, []script.Op{w.Op()}).Replies[0]
}
