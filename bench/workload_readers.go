package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

var (
	readersAcquire           = figure{Name: "1,000 readers behind a writer: all in after its unlock", Unit: "ms", Better: lower}
	readersSequentialRelease = figure{Name: "readers among 1,000 leave one after the other: Redis CPU each", Unit: "us", Better: lower}
	readersConcurrentRelease = figure{Name: "readers among 1,000 leave at once: Redis CPU each", Unit: "us", Better: lower}
)

// readerCount is the number of readers of one client that wait for a writer.
const readerCount = 1000

// manyReaders measures how quickly all waiting readers acquire a lock after the writer
// releases it, and how much time Redis spends on their releases.
var manyReaders = workload{name: "readers", rounds: everyRound, fits: isSubject, run: runManyReaders}

func runManyReaders(ctx context.Context, b *bench, _ peer) (_ []reading, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	writerClient, err := openHoldfast(b.redis.Addr(), lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, writerClient.Close()) }()
	readerClient, err := openHoldfast(b.redis.Addr(), lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, readerClient.Close()) }()
	writer, err := writerClient.(*holdfastLocker).client.ReadWriteLock(sharedName).WriteLock().Lock(ctx)
	if err != nil {
		return nil, err
	}
	lock := readerClient.(*holdfastLocker).client.ReadWriteLock(sharedName).ReadLock()
	holds, failures := make([]holdfast.Hold, readerCount), make([]error, readerCount)
	var readers sync.WaitGroup
	for i := range holds {
		readers.Go(func() { holds[i], failures[i] = lock.Lock(ctx) })
	}
	time.Sleep(b.settings.WaiterRampUp / 3)
	released := time.Now()
	if err := writer.Unlock(ctx); err != nil {
		return nil, err
	}
	readers.Wait()
	took := time.Since(released)
	if err := errors.Join(failures...); err != nil {
		return nil, err
	}
	server, err := openStats(b.redis.Addr())
	if err != nil {
		return nil, err
	}
	defer server.close()
	// cost releases a third of the holds, and returns the script time per release.
	cost := func(release func(i int)) float64 {
		before, first := server.read()
		for i := range readerCount / 3 {
			release(i)
		}
		readers.Wait()
		after, second := server.read()
		err = errors.Join(err, first, second)
		return (after.scripts - before.scripts) / (readerCount / 3)
	}
	sequential := cost(func(i int) { failures[i] = holds[i].Unlock(ctx) })
	concurrent := cost(func(i int) {
		i += readerCount / 3
		readers.Go(func() { failures[i] = holds[i].Unlock(ctx) })
	})
	for _, hold := range holds[2*(readerCount/3):] {
		err = errors.Join(err, hold.Unlock(ctx))
	}
	return []reading{{readersAcquire, float64(took) / float64(time.Millisecond)}, {readersSequentialRelease, sequential}, {readersConcurrentRelease, concurrent}}, errors.Join(append(failures, err)...)
}
