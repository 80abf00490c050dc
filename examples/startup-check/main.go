// Startup check: refuse to start if Redis is set up wrongly, but start during an outage.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := checkRedis(context.Background(), client); err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
}

func checkRedis(ctx context.Context, client *holdfast.Client) error {
	err := client.Check(ctx)
	var findings holdfast.Findings
	if !errors.As(err, &findings) {
		return err // nil if there is no problem
	}
	for _, finding := range findings {
		if finding.Kind != holdfast.FindingUnavailable {
			return err // waiting will not fix it
		}
	}
	log.Print("starting, although no lock can be granted now: ", err)
	return nil
}
