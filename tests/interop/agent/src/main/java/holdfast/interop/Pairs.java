package holdfast.interop;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.api.RLock;
import org.redisson.api.RPermitExpirableSemaphore;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;

/** The benchmark's pairs workload: each thread locks and unlocks 16 names of its own in turn. */
final class Pairs {
  private static final int NAMES = 16;

  /** Acquires and releases one name. */
  private interface Pair {
    void run() throws InterruptedException;
  }

  private final Clients clients;
  private final Request request;

  Pairs(Clients clients, Request request) {
    this.clients = clients;
    this.request = request;
  }

  /** Runs the workload and returns the number of pairs. */
  long run() throws InterruptedException, ExecutionException {
    ExecutorService threads = Executors.newFixedThreadPool(request.permits);
    try {
      List<Future<Long>> counts = new ArrayList<>();
      for (int i = 0; i < request.permits; i++) {
        String name = request.names.get(0) + ":" + i + ":";
        counts.add(threads.submit(() -> work(name)));
      }
      long all = 0;
      for (Future<Long> count : counts) {
        all += count.get();
      }
      return all;
    } finally {
      threads.shutdown();
    }
  }

  private long work(String name) throws InterruptedException {
    List<Pair> pairs = new ArrayList<>();
    for (int i = 0; i < NAMES; i++) {
      pairs.add(pair(name + i));
    }
    long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(request.millis);
    long count = 0;
    for (; System.nanoTime() < end; count++) {
      pairs.get((int) (count % NAMES)).run();
    }
    return count;
  }

  private Pair pair(String name) {
    RedissonClient redisson = clients.get(request.client);
    switch (request.kind) {
      case "semaphore":
        RSemaphore semaphore = redisson.getSemaphore(name);
        semaphore.trySetPermits(1);
        return () -> {
          semaphore.acquire();
          semaphore.release();
        };
      case "permits":
        RPermitExpirableSemaphore permits = redisson.getPermitExpirableSemaphore(name);
        permits.trySetPermits(1);
        return () -> permits.release(permits.acquire());
      case "do": // a new name each time
        AtomicLong calls = new AtomicLong();
        return () -> {
          RLock fresh = redisson.getLock(name + ":" + calls.incrementAndGet());
          if (!fresh.tryLock(request.waitMillis, TimeUnit.MILLISECONDS)) {
            throw new IllegalStateException("busy: " + fresh.getName());
          }
          fresh.unlock();
        };
      default:
        RLock lock = Locks.of(clients, request.client, null, request.kind, List.of(name));
        return () -> {
          lock.lock();
          lock.unlock();
        };
    }
  }
}
