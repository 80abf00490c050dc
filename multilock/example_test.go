package multilock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/multilock"
)

var _ *multilock.Multi // go vet looks up the names of examples in the imports

// A multi lock can combine a quorum lock with a lock on a single server.
func ExampleMulti_quorum() {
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

func ExampleMulti_Do() {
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
func ExampleMulti_Lock() {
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
func ExampleMulti_TryLock() {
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
func ExampleMulti_ForceUnlock() {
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
func ExampleMulti_IsLocked() {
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

func ExampleMulti_Name() {
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:alice"), client.RLock("lock:bob")
	both := client.MultiLock(alice, bob)

	fmt.Println(both.Name())
	// Output: multi(lock:alice, lock:bob)
}

// start returns a client that is connected to a new in-process server.
func start() (client *holdfast.Client, stop func()) {
	server, err := miniredis.Run()
	if err != nil {
		log.Fatal(err)
	}
	server.ClockTTL(true) // expire keys in real time
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	client, err = holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		log.Fatal(err)
	}
	return client, func() {
		_ = client.Close()
		_ = rdb.Close()
		server.Close()
	}
}
