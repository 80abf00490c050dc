package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A hold can be unlocked by a different goroutine than the one that acquired it.
func ExampleHold() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	acquired := make(chan holdfast.Hold)

	go func() {
		hold, err := orders.Lock(ctx)
		if err != nil {
			log.Fatal(err)
		}
		acquired <- hold
	}()
	hold := <-acquired
	fmt.Println(hold.Unlock(ctx))
	// Output: <nil>
}

// The goroutine starts under the lock, but runs its work only after Do has released it.
func ExampleWithoutHolds() {
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	audited := make(chan error)

	_ = order.Do(context.Background(), func(held context.Context) error {
		go func() {
			audited <- order.Do(holdfast.WithoutHolds(held), func(context.Context) error {
				fmt.Println("auditing")
				return nil
			}, holdfast.WithWait(time.Minute))
		}()
		fmt.Println("updating")
		return nil
	})
	fmt.Println(<-audited)
	// Output:
	// updating
	// auditing
	// <nil>
}

func ExampleHold_name() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	fmt.Println(hold.Name())
	// Output: lock:orders
}

// In Redis, the owner is a hash field whose value is its number of holds.
func ExampleHold_owner() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb)
	defer client.Close()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	fmt.Println(rdb.HGet(ctx, "lock:orders", hold.Owner()).Val())
	// Output: 1
}

// Count is fixed at acquisition and does not change when other holds are unlocked.
func ExampleHold_count() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	outer, _ := orders.Lock(ctx)
	inner, _ := orders.Lock(outer.Context(ctx))
	fmt.Println(outer.Count(), inner.Count())
	_ = outer.Unlock(ctx)
	fmt.Println(inner.Count())
	_ = inner.Unlock(ctx)
	// Output:
	// 1 2
	// 2
}

// Work that does not use a context should check Err before each important step.
func ExampleHold_err() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	hold, _ := client.RLock("lock:orders").Lock(ctx, holdfast.WithLease(2*time.Second))
	defer hold.Unlock(ctx)

	fmt.Println(hold.Err())
	<-hold.Done() // wait for the lease to expire
	fmt.Println(hold.Err())
	// Output:
	// <nil>
	// holdfast: hold lost
}

// Locking with a hold's context reenters. The last Unlock releases the lock.
func ExampleHold_context() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	outer, _ := orders.Lock(ctx)
	inner, _ := orders.Lock(outer.Context(ctx))
	fmt.Println(inner.Owner() == outer.Owner(), inner.Count())

	_ = outer.Unlock(ctx) // holds can be unlocked in any order
	fmt.Println(orders.IsLocked(ctx))
	_ = inner.Unlock(ctx)
	fmt.Println(orders.IsLocked(ctx))
	// Output:
	// true 2
	// true <nil>
	// false <nil>
}

func ExampleHold_extend() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	hold, _ := orders.TryLock(ctx, 0, 5*time.Second)
	defer hold.Unlock(ctx)
	fmt.Println(hold.Extend(ctx, time.Minute))
	ttl, _ := orders.RemainingTTL(ctx)
	fmt.Println(ttl > 50*time.Second)
	// Output:
	// <nil>
	// true
}

// If the key is deleted, Done is closed, Err returns ErrLost and the hold's contexts are
// canceled.
func ExampleHold_done() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb, holdfast.WithWatchdogTimeout(3*time.Second),
		holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	defer client.Close()
	hold, _ := client.RLock("lock:orders").Lock(ctx)
	holdCtx := hold.Context(ctx)

	rdb.Del(ctx, "lock:orders")
	<-hold.Done()
	fmt.Println(hold.Err())
	<-holdCtx.Done()
	fmt.Println(holdCtx.Err(), "because:", context.Cause(holdCtx))
	fmt.Println(hold.Unlock(ctx))
	// Output:
	// holdfast: hold lost
	// context canceled because: holdfast: hold lost
	// unlock "lock:orders": holdfast: hold lost: its key is gone or no longer lists this owner
}

// Unlock works with a canceled context and is idempotent.
func ExampleHold_unlock() {
	ctx, cancel := context.WithCancel(context.Background())
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	hold, _ := orders.Lock(ctx)

	cancel()
	fmt.Println(hold.Unlock(ctx))
	fmt.Println(hold.Unlock(ctx))
	fmt.Println(orders.IsLocked(context.Background()))
	// Output:
	// <nil>
	// <nil>
	// false <nil>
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

// The code that writes needs only the context, not the lock or the hold.
func ExampleFencingToken() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	save := func(ctx context.Context) error {
		token, ok := holdfast.FencingToken(ctx)
		if !ok {
			return errors.New("save: no fencing token in context")
		}
		fmt.Println("saved with a token:", token > 0)
		return nil
	}

	fmt.Println(save(ctx))
	fmt.Println(client.FencedLock("lock:account:7").Do(ctx, save))
	// Output:
	// save: no fencing token in context
	// saved with a token: true
	// <nil>
}

func ExampleOwnerOf() {
	ctx := context.Background()
	client, stop := start(holdfast.WithClientID("billing-7"))
	defer stop()
	order := client.RLock("lock:orders:42")
	hold, err := order.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}

	owner, err := holdfast.OwnerOf(ctx, order)
	fmt.Println(strings.HasPrefix(owner, "billing-7:"), err)
	_ = hold.Unlock(ctx)
	_, err = holdfast.OwnerOf(ctx, order)
	fmt.Println(err)
	// Output:
	// true <nil>
	// inspect "lock:orders:42": holdfast: not held
}

// ForceUnlockOwner releases the lock of a stuck holder, but not that of a later owner.
func ExampleForceUnlockOwner() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	stuck, err := order.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	owner, err := holdfast.OwnerOf(ctx, order)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(holdfast.ForceUnlockOwner(ctx, order, owner))
	fmt.Println(holdfast.ForceUnlockOwner(ctx, order, owner))
	fmt.Println(stuck.Unlock(ctx))
	// Output:
	// true <nil>
	// false <nil>
	// unlock "lock:orders:42": holdfast: hold lost: it was force-unlocked
}

// A request handler locks an order, and a worker finishes the job and unlocks it. The
// transfer token can travel between them in a message queue.
func ExampleGiveAway() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	request, err := order.TryLock(ctx, 0, 0)
	if err != nil {
		log.Fatal(err)
	}

	token, err := holdfast.GiveAway(ctx, request, time.Minute)
	fmt.Println(request.Err(), err)
	worker, err := holdfast.TakeUp(ctx, order, token)
	fmt.Println(worker.Err(), err)
	fmt.Println(worker.Unlock(ctx))
	// Output:
	// holdfast: hold unlocked <nil>
	// <nil> <nil>
	// <nil>
}

// A transfer token can be used only once. After a redelivery, the worker calls Lock,
// which waits until the first worker unlocks or its lease expires.
func ExampleTakeUp() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	request, err := order.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	token, err := holdfast.GiveAway(ctx, request, 0)
	if err != nil {
		log.Fatal(err)
	}

	for range 2 {
		hold, err := holdfast.TakeUp(ctx, order, token)
		if errors.Is(err, holdfast.ErrLost) {
			fmt.Println("token already used")
			hold, err = order.Lock(ctx)
		}
		if err != nil {
			log.Fatal(err)
		}
		_ = hold.Unlock(ctx)
	}
	// Output: token already used
}

func ExampleLead() {
	ctx, cancel := context.WithCancel(context.Background())
	client, stop := start()
	defer stop()

	err := holdfast.Lead(ctx, client.RLock("lock:leader"), func(ctx context.Context, hold holdfast.Hold) error {
		fmt.Println("elected leader")
		cancel() // simulate a shutdown signal
		<-ctx.Done()
		return nil
	})
	fmt.Println(err)
	// Output:
	// elected leader
	// <nil>
}
