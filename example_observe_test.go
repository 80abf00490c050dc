package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// The leader publishes its address with its hold. Other processes need only the lock's
// name to read it.
func ExampleWithValue() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	hold, err := client.RLock("lock:leader", holdfast.WithValue("10.0.0.7:8080")).Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)

	leader, err := holdfast.HolderOf(ctx, client.RLock("lock:leader"))
	fmt.Println(leader.Value, err)
	// Output: 10.0.0.7:8080 <nil>
}

// A holder without a value still has an owner, so test Owner to see if a lock is free.
func ExampleHolder() {
	ctx := context.Background()
	client, stop := start(holdfast.WithClientID("billing-7"))
	defer stop()
	order := client.RLock("lock:orders:42")
	hold, err := order.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)

	var holder holdfast.Holder
	if holder, err = holdfast.HolderOf(ctx, order); err != nil {
		log.Fatal(err)
	}
	clientID, _, _ := strings.Cut(holder.Owner, ":")
	fmt.Printf("client %s, value %q\n", clientID, holder.Value)
	// Output: client billing-7, value ""
}

func ExampleHolderOf() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	deploy := client.RLock("lock:deploy", holdfast.WithValue("release 1.4"))
	hold, err := deploy.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}

	holder, err := holdfast.HolderOf(ctx, deploy)
	fmt.Println(holder.Value, err)
	_ = hold.Unlock(ctx)
	_, err = holdfast.HolderOf(ctx, deploy)
	fmt.Println(errors.Is(err, holdfast.ErrNotHeld))
	// Output:
	// release 1.4 <nil>
	// true
}

// A follower sees the current leader, and then its resignation.
func ExampleObserve() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	leader, err := client.RLock("lock:leader", holdfast.WithValue("10.0.0.7:8080")).Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}

	for holder, err := range holdfast.Observe(ctx, client.RLock("lock:leader")) {
		if err != nil {
			log.Fatal(err)
		}
		if holder.Owner == "" {
			fmt.Println("no leader")
			break
		}
		fmt.Println("the leader is", holder.Value)
		_ = leader.Unlock(ctx) // simulate a resignation
	}
	// Output:
	// the leader is 10.0.0.7:8080
	// no leader
}
