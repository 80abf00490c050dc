package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Each hold has a larger token than the previous one. A database can store the largest
// token that it has seen and reject smaller ones:
//
//	UPDATE accounts SET balance = $1, token = $2 WHERE id = $3 AND token <= $2
func ExampleClient_FencedLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var account *holdfast.FencedLock = client.FencedLock("lock:account:7")

	tokens := map[string]int64{}
	for _, holder := range []string{"first", "second"} {
		err := account.Do(ctx, func(ctx context.Context) error {
			tokens[holder], _ = account.Token(ctx)
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(tokens["first"] < tokens["second"])
	// Output: true
}

// A writer downgrades by acquiring the read lock before it releases the write lock, so no
// other writer can intervene. Other readers can then join.
func ExampleClient_ReadWriteLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var prices *holdfast.ReadWriteLock = client.ReadWriteLock("lock:prices")

	write, err := prices.WriteLock().Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer write.Unlock(ctx)
	fmt.Println("writing prices")

	read, err := prices.ReadLock().Lock(write.Context(ctx))
	if err != nil {
		log.Fatal(err)
	}
	defer read.Unlock(ctx)
	if err := write.Unlock(ctx); err != nil { // other readers can now acquire
		log.Fatal(err)
	}
	err = prices.ReadLock().Do(ctx, func(context.Context) error {
		fmt.Println("two readers hold the lock")
		return nil
	}, holdfast.WithWait(0))
	fmt.Println(err)
	// Output:
	// writing prices
	// two readers hold the lock
	// <nil>
}

// At most three jobs run concurrently, across all processes.
func ExampleClient_Semaphore() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var gpus *holdfast.Semaphore = client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))

	err := gpus.Do(ctx, 1, func(context.Context) error {
		free, held, err := gpus.Permits(ctx)
		fmt.Println(free, "free,", held, "held")
		return err
	})
	fmt.Println(err)
	// Output:
	// 2 free, 1 held
	// <nil>
}

// One process acquires a permit, and any process can release it by ID.
func ExampleClient_PermitSemaphore() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var seats *holdfast.PermitSemaphore = client.PermitSemaphore("semaphore:seats", holdfast.WithInitialPermits(100))

	seat, err := seats.Acquire(ctx, 1, holdfast.WithLease(10*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	id := seat.Owner() // send this to the Go or Java process that will release the permit
	fmt.Println(seats.Release(ctx, id))
	fmt.Println(errors.Is(seats.Release(ctx, id), holdfast.ErrNotHeld))
	// Output:
	// <nil>
	// true
}

// Read/write locks, semaphores and latches coordinate more than one caller at a time.
func Example_readersPermitsAndLatches() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	work := func(what string) func(context.Context) error {
		return func(context.Context) error { fmt.Println(what); return nil }
	}
	show, change, train := work("reading prices"), work("updating prices"), work("training")
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	prices := client.ReadWriteLock("lock:prices")
	check(prices.ReadLock().Do(ctx, show))    // shared with other readers
	check(prices.WriteLock().Do(ctx, change)) // exclusive

	gpus := client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))
	check(gpus.Do(ctx, 1, train)) // at most 3 concurrently, across all processes

	parts := client.CountDownLatch("latch:import:7")
	_, err := parts.TrySetCount(ctx, 1) // set the count before any worker or waiter starts
	check(err)
	check(parts.CountDownOnce(ctx, "part 1")) // each worker calls this when it finishes
	check(parts.Wait(ctx))                    // blocks until all parts are done
	// Output:
	// reading prices
	// updating prices
	// training
}

// The caller waits for two workers, which could run in other processes.
func ExampleClient_CountDownLatch() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var imports *holdfast.CountDownLatch = client.CountDownLatch("latch:import:7")
	if _, err := imports.TrySetCount(ctx, 2); err != nil {
		log.Fatal(err)
	}
	for _, file := range []string{"users.csv", "orders.csv"} {
		go func() {
			// Each file counts once, even if its worker is retried.
			if err := imports.CountDownOnce(ctx, file); err != nil {
				log.Print(err)
			}
		}()
	}
	fmt.Println(imports.Wait(ctx))
	// Output: <nil>
}

func ExampleWithInitialPermits() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	uploads := client.Semaphore("semaphore:uploads", holdfast.WithInitialPermits(2))

	err := uploads.Do(ctx, 2, func(context.Context) error { return nil })
	fmt.Println(err)
	// Output: <nil>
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

// With a retention, a name that is never used again leaves no token key behind.
func ExampleWithTokenRetention() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	upload := client.FencedLock("lock:upload:0f3a", holdfast.WithTokenRetention(24*time.Hour))
	fmt.Println(upload.Do(ctx, func(context.Context) error { return nil }))
	// Output: <nil>
}

// The second scheduler finds the lock busy even though the job has finished, so the job
// runs only once per interval.
func ExampleWithMinHold() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	const interval = time.Minute
	report := client.RLock("lock:report")

	for range 2 { // two schedulers
		err := report.Do(ctx, func(context.Context) error {
			fmt.Println("sending the report")
			return nil
		}, holdfast.WithWait(0), holdfast.WithMinHold(interval/2))
		fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	}
	// Output:
	// sending the report
	// false
	// true
}

// A dead leader is replaced within 5 seconds. The client's other locks keep the default
// lease of 30 seconds.
func ExampleWithRenewedLease() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	leader := client.RLock("lock:leader", holdfast.WithRenewedLease(5*time.Second))

	hold, err := leader.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	ttl, err := leader.RemainingTTL(ctx)
	fmt.Println(ttl <= 5*time.Second, err)
	// Output: true <nil>
}

// Code that receives the hold's context cannot reenter the lock by accident.
func ExampleWithoutReentry() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	stock := client.RLock("lock:stock", holdfast.WithoutReentry())

	err := stock.Do(ctx, func(ctx context.Context) error {
		_, err := stock.Lock(ctx)
		return err
	})
	fmt.Println(errors.Is(err, holdfast.ErrDeadlock), err)
	// Output: true acquire "lock:stock": holdfast: it would wait for itself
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
	// look at "lock:orders:42": holdfast: not held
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

func ExampleClient_NamedLocks() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	renew := func(locker interface { // defined by another library
		Lock(ctx context.Context, name string) error
		Unlock(ctx context.Context, name string) error
	}) error {
		if err := locker.Lock(ctx, "lock:example.com"); err != nil {
			return err
		}
		fmt.Println("renewing the certificate")
		return locker.Unlock(ctx, "lock:example.com")
	}

	var locks *holdfast.NamedLocks = client.NamedLocks()
	fmt.Println(renew(locks))
	// Output:
	// renewing the certificate
	// <nil>
}

func ExampleNamedLocks_Lock() {
	// Time out before the calling library does.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	client, stop := start()
	defer stop()
	locks := client.NamedLocks()

	fmt.Println(locks.Lock(ctx, "lock:example.com"))
	fmt.Println(locks.Unlock(ctx, "lock:example.com"))
	// Output:
	// <nil>
	// <nil>
}

func ExampleNamedLocks_TryLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	locks := client.NamedLocks()

	fmt.Println(locks.TryLock(ctx, "lock:example.com"))
	fmt.Println(locks.TryLock(ctx, "lock:example.com"))
	// Output:
	// true <nil>
	// false <nil>
}

func ExampleNamedLocks_Unlock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	locks := client.NamedLocks()

	fmt.Println(locks.Unlock(ctx, "lock:example.com"))
	// Output: unlock "lock:example.com": holdfast: not held
}

// A locker is the part of holdfast.Lock that the code under test uses.
type locker interface {
	Do(ctx context.Context, fn func(context.Context) error, opts ...holdfast.AcquireOption) error
}

// A busyLock is a fake lock that another owner always holds.
type busyLock struct{}

func (busyLock) Do(context.Context, func(context.Context) error, ...holdfast.AcquireOption) error {
	return holdfast.ErrNotAcquired
}

// Code that depends on a small interface can be tested without Redis.
func Example_fake() {
	ship := func(ctx context.Context, order locker) string {
		switch err := order.Do(ctx, func(context.Context) error { return nil }); {
		case errors.Is(err, holdfast.ErrLost):
			return "check the shipment"
		case errors.Is(err, holdfast.ErrNotAcquired):
			return "try again later"
		case err != nil:
			return "failed"
		}
		return "shipped"
	}
	client, stop := start()
	defer stop()

	fmt.Println(ship(context.Background(), client.RLock("lock:orders:42")))
	fmt.Println(ship(context.Background(), busyLock{}))
	// Output:
	// shipped
	// try again later
}
