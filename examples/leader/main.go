// Leader: leader election. If the leader crashes, another process takes over within
// 5 seconds.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	log.SetFlags(log.LstdFlags | log.Lmicroseconds)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	lock := client.RLock("lock:example:leader", holdfast.WithRenewedLease(5*time.Second))
	if err := holdfast.Lead(ctx, lock, lead); err != nil {
		log.Fatal(err)
	}
}

// lead works until ctx is canceled by a shutdown or by the loss of the lock.
func lead(ctx context.Context, _ holdfast.Hold) error {
	log.Print("elected leader")
	for {
		select {
		case <-time.After(100 * time.Millisecond):
			log.Print("working") // keep steps short, so that a loss stops the work quickly
		case <-ctx.Done():
			return nil
		}
	}
}
