package backend

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// The receipt that ends a grace period early comes within moments, or not at all. Later on, the
// attempts of waiting calls and the witnesses of holders still notice it.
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
	go func() { // ends after receiptWindow, or with Close; the Redis client's timeouts bound FetchReceipt
		for pause := firstReceiptPoll; time.Since(grace.Since) < receiptWindow; pause = min(2*pause, maxReceiptPoll) {
			if !b.Sleep(b.Running, pause, grace.Ended()) || !b.Confirmer.AwaitsReceipt(marker) {
				return
			}
			b.Confirmer.FetchReceipt(marker)
			b.identifyMaster(marker, false)
		}
	}()
}

// Protection is script.Confirmer.Protection, after a witness if that is needed. It returns the zero
// time if ctx ends first, or if the witness fails. Concurrent calls for one server do not share
// their witnesses.
func (b *Backend) Protection(ctx context.Context, key string) time.Time {
	until, known := b.Confirmer.Protection(key)
	if !known {
		witness := b.Confirmer.ProtectingWitness(key)
		until = witness.Protection(b.exec(ctx, b.Sender.BackgroundContext, nil, []script.Op{witness.Op()}).Replies[0])
	}
	return until
}
