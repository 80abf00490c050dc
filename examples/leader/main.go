// Leader: of many processes one leads. When it dies, another one follows within 5 seconds.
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

// lead works until this process no longer leads.
func lead(ctx context.Context, _ holdfast.Hold) error {
	log.Print("leads")
	for {
		select {
		case <-time.After(100 * time.Millisecond):
			log.Print("works") // one step, and a short one
		case <-ctx.Done():
			return nil
		}
	}
}
