// Quorum: a lock on five independent servers stays available while three are up. The
// program ignores REDIS_URL, starts five embedded servers and stops two of them.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/redis/go-redis/v9/logging"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	logging.Disable() // go-redis logs every failed dial
	ctx := context.Background()
	var members []holdfast.Lock
	var clients []*holdfast.Client
	servers := anyredis.OpenServers(5)
	for _, s := range servers {
		defer s.Close()
		client, err := holdfast.New(s.Redis) // one client per server
		if err != nil {
			log.Fatal(err)
		}
		defer client.Close()
		clients = append(clients, client)
		members = append(members, client.RLock("lock:example:quorum"))
	}
	orders := clients[0].RedLock(members...) // any of the clients can create it

	run := func(text string) {
		err := orders.Do(ctx, func(ctx context.Context) error {
			fmt.Println(text) // ctx is canceled if the majority is lost
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	run("acquired with 5 of 5 servers")
	servers[0].Stop()
	servers[3].Stop()
	run("acquired with 3 of 5 servers")
}
