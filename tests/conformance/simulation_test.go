package conformance

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// To run a single seed:
//
//	go test ./tests/conformance -run SeededFaults -replay.seed 4711
var (
	replaySeeds = flag.Int("replay.seeds", 500, "the number of seeds to run")
	replaySeed  = flag.Uint64("replay.seed", 0, "the only seed to run")
)

// Three clients contend for two locks in virtual time, while their connections fail and
// the server returns errors, as in the soak test. Two holds must never be trusted at the
// same instant, and no key or subscription may remain.
//
// The seed determines the workload and the fault of each client's nth write, but not the
// library's own jitter, so a failed seed may need several runs to fail again.
func TestSeededFaultsNeverYieldTwoHolders(t *testing.T) {
	first, n := uint64(1), *replaySeeds
	if *replaySeed != 0 {
		first, n = *replaySeed, 1
	}
	if testing.Short() {
		n = min(n, 50)
	}
	simulations := make([]*simulation, n)
	for i := range simulations {
		simulations[i] = &simulation{seed: first + uint64(i)}
	}
	t.Run("seeds", func(t *testing.T) {
		for _, s := range simulations {
			t.Run(fmt.Sprint("seed=", s.seed), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, s.run)
				if t.Failed() {
					t.Logf("to repeat: go test ./tests/conformance -run SeededFaults -replay.seed %d", s.seed)
				}
			})
		}
	})
	acquired, faults := 0, 0
	for _, s := range simulations {
		acquired += s.acquired
		faults += s.faults
	}
	if *replaySeed == 0 && (acquired < 15*n || faults < n) {
		t.Errorf("%d seeds: got %d acquisitions and %d faults, want at least %d and %d", n, acquired, faults, 15*n, n)
	}
}

// A simulation is the run of one seed.
type simulation struct {
	*testing.T
	seed   uint64
	server *miniredis.Miniredis
	ledger *locktest.Ledger

	mu               sync.Mutex
	acquired, faults int
}

// stream returns the independent random stream of one part of the simulation.
func (s *simulation) stream(part uint64) *rand.Rand { return rand.New(rand.NewPCG(s.seed, part)) }

func (s *simulation) run(t *testing.T) {
	s.T, s.ledger = t, locktest.NewLedger(t)
	s.server = miniredis.NewMiniRedis()
	s.server.ClockTTL(true)
	defer s.server.Close()

	const clients, workersPerClient = 3, 2
	var workers sync.WaitGroup
	done := make(chan struct{})
	var closers []func()
	for c := range uint64(clients) {
		client, closeClient := s.client(c)
		closers = append(closers, closeClient)
		for a := range uint64(workersPerClient) {
			part := 100 + c*workersPerClient + a
			rng := s.stream(part)
			workers.Go(func() {
				for round := range 4 {
					// The offsets keep any two goroutines from waking at the same instant.
					time.Sleep(time.Duration(rng.IntN(200))*time.Millisecond + time.Duration(part)*time.Microsecond + time.Duration(round))
					s.useLock(client, rng)
				}
			})
		}
	}
	go s.injectErrors(done)
	workers.Wait()
	close(done)
	time.Sleep(40 * time.Second) // longer than any lease
	// A client that suspects a failover may still repeat releases, and probes the server for
	// them. If a fault drops the deletion of the probe's key, that key is left to expire.
	isExpiringProbe := func(key string) bool { return strings.HasSuffix(key, ":holdfast_probe") && s.server.TTL(key) > 0 }
	if left := slices.DeleteFunc(s.server.Keys(), isExpiringProbe); len(left) > 0 {
		t.Errorf("keys at the end: got %v, want none", left)
	}
	if left := s.server.PubSubChannels("*"); len(left) > 0 {
		t.Errorf("channels at the end: got %v, want none", left)
	}
	for _, closeClient := range closers {
		closeClient()
	}
	time.Sleep(time.Minute) // lets pending commands time out
}

// injectErrors makes the server reply to every command with an error, for two short
// periods.
func (s *simulation) injectErrors(done <-chan struct{}) {
	rng := s.stream(1)
	for _, reply := range []string{"LOADING Redis is loading the dataset in memory", "READONLY You can't write against a read only replica."} {
		select {
		case <-time.After(time.Duration(rng.IntN(3000))*time.Millisecond + 7*time.Nanosecond):
		case <-done:
			return
		}
		s.server.SetError(reply)
		time.Sleep(time.Duration(rng.IntN(700))*time.Millisecond + 11*time.Nanosecond)
		s.server.SetError("")
	}
}

const replayLease = 3 * time.Second

// client returns a client whose connections have faults, and a function that closes it.
func (s *simulation) client(number uint64) (*holdfast.Client, func()) {
	rng := s.stream(10 + number)
	var mu sync.Mutex
	rdb := redis.NewClient(&redis.Options{
		Addr: "127.0.0.1:1", DisableIdentity: true, ReadTimeout: 300 * time.Millisecond,
		// Their handshake holds a mutex while it waits for the network, and virtual time
		// does not advance while a goroutine waits for a mutex.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		Dialer: func(context.Context, string, string) (net.Conn, error) {
			conn, err := s.server.Dial()
			if err != nil {
				return nil, err
			}
			return s.injectFaults(conn, func() (f fault, delayMillis int) {
				mu.Lock()
				defer mu.Unlock()
				return fault(rng.IntN(100)), rng.IntN(250)
			}), nil
		},
	})
	client, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(replayLease), holdfast.WithClientInfo(""), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		s.Fatal(err)
	}
	return client, func() {
		_ = client.Close()
		_ = rdb.Close()
	}
}

// useLock acquires a lock with a random lease and timeout, holds it for a random time and
// releases it.
func (s *simulation) useLock(client *holdfast.Client, rng *rand.Rand) {
	name := []string{"orders", "stock"}[rng.IntN(2)]
	lock := s.ledger.Watch(name, client.RLock(name))
	lease := time.Duration(0)
	if rng.IntN(3) == 0 {
		lease = time.Second
	}
	timeout := 20 * time.Second
	if rng.IntN(4) == 0 {
		timeout = time.Duration(rng.IntN(50))*time.Millisecond + 13*time.Nanosecond
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	h, err := lock.Lock(ctx, holdfast.WithLease(lease))
	if err != nil {
		return
	}
	s.mu.Lock()
	s.acquired++
	s.mu.Unlock()
	if rng.IntN(4) == 0 {
		s.reenter(lock, h, rng)
	}
	holdTime := time.Duration(rng.IntN(40)) * time.Millisecond
	if rng.IntN(6) == 0 {
		holdTime = time.Duration(rng.IntN(4000)) * time.Millisecond // may outlast a lease or a renewal
	}
	select {
	case <-time.After(holdTime + 17*time.Nanosecond):
	case <-h.Done():
	}
	_ = h.Unlock(ctx)
}

// reenter acquires the lock with h's context, and releases the inner hold.
func (s *simulation) reenter(lock holdfast.Lock, h holdfast.Hold, rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(h.Context(context.Background()), 2*time.Second)
	defer cancel()
	inner, err := lock.Lock(ctx)
	if err != nil {
		return
	}
	time.Sleep(time.Duration(rng.IntN(10))*time.Millisecond + 19*time.Nanosecond)
	_ = inner.Unlock(ctx)
}
