package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A multi lock can combine a quorum lock with a lock on a single server.
func ExampleClient_MultiLock_quorum() {
	ctx := context.Background()
	var clients []*holdfast.Client
	var members []holdfast.Lock
	for range 5 {
		client, stop := start() // one client per server
		defer stop()
		clients = append(clients, client)
		members = append(members, client.RLock("lock:orders"))
	}
	both := clients[0].MultiLock(clients[0].RLock("lock:report"), clients[0].RedLock(members...))

	err := both.Do(ctx, func(context.Context) error {
		fmt.Println("holding both locks")
		return nil
	})
	fmt.Println(both.Name(), err)
	// Output:
	// holding both locks
	// multi(lock:report, red(lock:orders, lock:orders, lock:orders, lock:orders, lock:orders)) <nil>
}

func ExampleClient_MultiLock_do() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	err := both.Do(ctx, func(ctx context.Context) error {
		fmt.Println("transferring") // ctx is canceled if either lock is lost
		return nil
	}, holdfast.WithWait(time.Minute))
	fmt.Println(err)
	// Output:
	// transferring
	// <nil>
}

// The hold's context carries a hold of each member.
func ExampleClient_MultiLock_lock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	hold, err := both.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	fmt.Println(alice.IsHeld(hold.Context(ctx)))
	fmt.Println(bob.IsHeld(hold.Context(ctx)))
	// Output:
	// true <nil>
	// true <nil>
}

// One busy member makes the attempt fail.
func ExampleClient_MultiLock_tryLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	busy, _ := bob.Lock(ctx)
	defer busy.Unlock(ctx)
	_, err := both.TryLock(ctx, 0, 0)
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	// Output: true
}

// ForceUnlock also releases members that were acquired separately.
func ExampleClient_MultiLock_forceUnlock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	_, _ = bob.Lock(ctx) // never unlocked
	fmt.Println(both.ForceUnlock(ctx))
	fmt.Println(bob.IsLocked(ctx))
	// Output:
	// true <nil>
	// false <nil>
}

// The members may have different holders.
func ExampleClient_MultiLock_isLocked() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	for _, member := range []holdfast.Lock{alice, bob} {
		hold, _ := member.Lock(ctx)
		defer hold.Unlock(ctx)
		fmt.Println(both.IsLocked(ctx))
	}
	// Output:
	// false <nil>
	// true <nil>
}

func ExampleClient_MultiLock_name() {
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	fmt.Println(both.Name())
	// Output: multi(lock:alice, lock:bob)
}
