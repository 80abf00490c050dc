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

// The table accounts has a column for the largest token that it has seen, and refuses smaller ones:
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

// Many may read at once, and a writer is alone. From writing it goes over to reading: nobody else writes in between.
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
	fmt.Println("the new prices are written")

	read, err := prices.ReadLock().Lock(write.Context(ctx))
	if err != nil {
		log.Fatal(err)
	}
	defer read.Unlock(ctx)
	if err := write.Unlock(ctx); err != nil { // others may read from here on
		log.Fatal(err)
	}
	err = prices.ReadLock().Do(ctx, func(context.Context) error {
		fmt.Println("two read them")
		return nil
	}, holdfast.WithWait(0))
	fmt.Println(err)
	// Output:
	// the new prices are written
	// two read them
	// <nil>
}

// Three may render at once, in whichever processes they are.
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

// One process takes a seat, and another one gives it back.
func ExampleClient_PermitSemaphore() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var seats *holdfast.PermitSemaphore = client.PermitSemaphore("semaphore:seats", holdfast.WithInitialPermits(100))

	seat, err := seats.Acquire(ctx, 1, holdfast.WithLease(10*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	id := seat.Owner() // to be sent to whoever gives it back, in Java say
	fmt.Println(seats.Release(ctx, id))
	fmt.Println(errors.Is(seats.Release(ctx, id), holdfast.ErrNotHeld))
	// Output:
	// <nil>
	// true
}

// What is no lock for one at a time.
func Example_readersPermitsAndLatches() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	work := func(what string) func(context.Context) error {
		return func(context.Context) error { fmt.Println(what); return nil }
	}
	show, change, train := work("shows the prices"), work("changes them"), work("trains")
	report := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	prices := client.ReadWriteLock("lock:prices")
	report(prices.ReadLock().Do(ctx, show))    // any number at once
	report(prices.WriteLock().Do(ctx, change)) // alone

	gpus := client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))
	report(gpus.Do(ctx, 1, train)) // at most 3 at once, in all processes

	parts := client.CountDownLatch("latch:import:7")
	_, err := parts.TrySetCount(ctx, 1) // before anybody counts or waits: until then it is open
	report(err)
	report(parts.CountDownOnce(ctx, "part 1")) // by each worker when its part is done
	report(parts.Wait(ctx))                    // until all parts are
	// Output:
	// shows the prices
	// changes them
	// trains
}

// Somebody waits for two workers, which may be anywhere.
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
			if err := imports.CountDownOnce(ctx, file); err != nil { // once for each file, also if the worker is run again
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
	err := client.Semaphore("semaphore:uploads", holdfast.WithInitialPermits(2)).Do(ctx, 2, func(context.Context) error { return nil })
	fmt.Println(err)
	// Output: <nil>
}

// Code that writes needs neither the lock nor the hold.
func ExampleFencingToken() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	save := func(ctx context.Context) error {
		token, ok := holdfast.FencingToken(ctx)
		if !ok {
			return errors.New("save: there is no fencing token in ctx")
		}
		fmt.Println("saved with a token:", token > 0)
		return nil
	}

	fmt.Println(save(ctx))
	fmt.Println(client.FencedLock("lock:account:7").Do(ctx, save))
	// Output:
	// save: there is no fencing token in ctx
	// saved with a token: true
	// <nil>
}

// Names that are never used again leave no token behind.
func ExampleWithTokenRetention() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	upload := client.FencedLock("lock:upload:0f3a", holdfast.WithTokenRetention(24*time.Hour))
	fmt.Println(upload.Do(ctx, func(context.Context) error { return nil }))
	// Output: <nil>
}

// Whoever comes second in a tick finds the lock taken, though the job is done.
func ExampleWithMinHold() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	const tick = time.Minute
	report := client.RLock("lock:report")

	for range 2 { // two schedulers
		err := report.Do(ctx, func(context.Context) error {
			fmt.Println("the report is sent")
			return nil
		}, holdfast.WithWait(0), holdfast.WithMinHold(tick/2))
		fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	}
	// Output:
	// the report is sent
	// false
	// true
}

// A leader that dies is replaced after 5 seconds; the other locks of the client keep their 30.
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

// Goroutines under the lock get the hold's context, and cannot take the lock once more by mistake.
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
	// inspect "lock:orders:42": holdfast: not held
}

// Free the lock of a holder that hangs, and not that of the next one, who may have it by now.
func ExampleForceUnlockOwner() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	hangs, err := order.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	owner, err := holdfast.OwnerOf(ctx, order)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(holdfast.ForceUnlockOwner(ctx, order, owner))
	fmt.Println(holdfast.ForceUnlockOwner(ctx, order, owner))
	fmt.Println(hangs.Unlock(ctx))
	// Output:
	// true <nil>
	// false <nil>
	// unlock "lock:orders:42": holdfast: hold lost
}

// A request locks an order, and a worker goes on and unlocks. Between the two the text is on its way, in a queue say.
func ExampleGiveAway() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	request, err := order.TryLock(ctx, 0, 0)
	if err != nil {
		log.Fatal(err)
	}

	text, err := holdfast.GiveAway(ctx, request, time.Minute)
	fmt.Println(request.Err(), err)
	worker, err := holdfast.TakeUp(ctx, order, text)
	fmt.Println(worker.Err(), err)
	fmt.Println(worker.Unlock(ctx))
	// Output:
	// holdfast: hold unlocked <nil>
	// <nil> <nil>
	// <nil>
}

// A text counts once. Whoever gets a message again calls Lock, which waits for the other worker, or for its lease.
func ExampleTakeUp() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	order := client.RLock("lock:orders:42")
	request, err := order.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	text, err := holdfast.GiveAway(ctx, request, 0)
	if err != nil {
		log.Fatal(err)
	}

	for range 2 {
		hold, err := holdfast.TakeUp(ctx, order, text)
		if errors.Is(err, holdfast.ErrLost) {
			fmt.Println("somebody has taken it up")
			hold, err = order.Lock(ctx)
		}
		if err != nil {
			log.Fatal(err)
		}
		_ = hold.Unlock(ctx)
	}
	// Output: somebody has taken it up
}

func ExampleLead() {
	ctx, cancel := context.WithCancel(context.Background())
	client, stop := start()
	defer stop()

	err := holdfast.Lead(ctx, client.RLock("lock:leader"), func(ctx context.Context, hold holdfast.Hold) error {
		fmt.Println("this process leads")
		cancel() // as a signal does
		<-ctx.Done()
		return nil
	})
	fmt.Println(err)
	// Output:
	// this process leads
	// <nil>
}

func ExampleClient_NamedLocks() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	renew := func(locker interface { // of a library
		Lock(ctx context.Context, name string) error
		Unlock(ctx context.Context, name string) error
	}) error {
		if err := locker.Lock(ctx, "lock:example.com"); err != nil {
			return err
		}
		fmt.Println("the certificate is renewed")
		return locker.Unlock(ctx, "lock:example.com")
	}

	var locks *holdfast.NamedLocks = client.NamedLocks()
	fmt.Println(renew(locks))
	// Output:
	// the certificate is renewed
	// <nil>
}

func ExampleNamedLocks_Lock() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second) // less than the library's own patience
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

// A locker is what the code under test needs of a holdfast.Lock.
type locker interface {
	Do(ctx context.Context, fn func(context.Context) error, opts ...holdfast.AcquireOption) error
}

// busy is a lock that somebody else has.
type busy struct{}

func (busy) Do(context.Context, func(context.Context) error, ...holdfast.AcquireOption) error {
	return holdfast.ErrNotAcquired
}

// Code that takes a small interface is tested without a Redis.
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
	fmt.Println(ship(context.Background(), busy{}))
	// Output:
	// shipped
	// try again later
}
