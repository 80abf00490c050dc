// Multilock: move money between two accounts under both of their locks. Transfers in
// opposite directions cannot deadlock, because the order of the members does not matter.
package main

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

// Each balance is guarded by its account's lock.
var (
	alice, bob = 1000, 1000
	balances   = map[string]*int{"alice": &alice, "bob": &bob}
)

func main() {
	ctx := context.Background()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	var transfers sync.WaitGroup
	for range 50 {
		transfers.Go(func() { transfer(ctx, client, "alice", "bob", 30) })
		transfers.Go(func() { transfer(ctx, client, "bob", "alice", 20) })
	}
	transfers.Wait()
	fmt.Println("alice:", *balances["alice"], "bob:", *balances["bob"])
}

func transfer(ctx context.Context, client *holdfast.Client, from, to string, amount int) {
	both := client.MultiLock(account(client, from), account(client, to)) // in any order
	err := both.Do(ctx, func(ctx context.Context) error {
		*balances[from] -= amount
		*balances[to] += amount
		return nil
	})
	if err != nil {
		log.Print(err)
	}
}

// account returns an account's lock. On a cluster, the hash tag puts all accounts in one
// slot, so that one script acquires both locks atomically.
func account(client *holdfast.Client, name string) holdfast.Lock {
	return client.RLock("lock:example:{accounts}:" + name)
}
