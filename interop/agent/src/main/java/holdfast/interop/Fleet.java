package holdfast.interop;

import io.netty.channel.EventLoopGroup;
import io.netty.channel.nio.NioEventLoopGroup;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Clients whose threads contend for locks: the counterpart of bench/workload_contend_fleet.go. */
final class Fleet {
  /** The times of one acquisition, in Unix nanoseconds. An abandoned wait has acquired 0. */
  static final class Turn {
    int caller;
    int name;
    long requested;
    long acquired;
    long released;
  }

  private final Request request;
  private final List<RedissonClient> clients = new ArrayList<>();
  private final List<Future<List<Turn>>> callers = new ArrayList<>();
  private final ExecutorService threads = Executors.newCachedThreadPool();

  // The clients share these, because hundreds of default clients need thousands of threads.
  private final EventLoopGroup eventLoops = new NioEventLoopGroup();
  private final ExecutorService listeners = Executors.newFixedThreadPool(16);

  /** The running sum of the names' Zipf weights. */
  private final double[] popularity;

  private volatile boolean stopped;

  /** Connects the clients. */
  Fleet(Request request) {
    this.request = request;
    popularity = new double[request.names.size()];
    Arrays.setAll(popularity, i -> Math.pow(i + 1, -request.zipfExponent));
    Arrays.parallelPrefix(popularity, Double::sum);
    for (int i = 0; i < request.fleetSize; i++) {
      Config config = new Config().setEventLoopGroup(eventLoops).setExecutor(listeners);
      config
          .useSingleServer()
          .setAddress(request.addresses.get(0))
          .setConnectionMinimumIdleSize(request.permits);
      clients.add(Redisson.create(config));
    }
  }

  void start() {
    for (int i = 0; i < clients.size() * request.permits; i++) {
      int caller = i;
      callers.add(threads.submit(() -> contend(clients.get(caller / request.permits), caller)));
    }
  }

  /** Interrupts the callers, closes the clients and returns every turn. Locks may stay held. */
  List<Turn> stop() throws InterruptedException, ExecutionException {
    stopped = true;
    threads.shutdownNow();
    try {
      List<Turn> turns = new ArrayList<>();
      for (Future<List<Turn>> caller : callers) {
        turns.addAll(caller.get());
      }
      return turns;
    } finally {
      clients.forEach(RedissonClient::shutdown);
      listeners.shutdown();
      eventLoops.shutdownGracefully(0, 1, TimeUnit.SECONDS).await();
    }
  }

  private List<Turn> contend(RedissonClient client, int caller) throws InterruptedException {
    List<Turn> turns = new ArrayList<>();
    while (!stopped) {
      Turn turn = new Turn();
      turns.add(turn);
      turn.caller = caller;
      turn.name = drawName();
      RLock lock = client.getLock(request.names.get(turn.name));
      turn.requested = now();
      try {
        lock.lockInterruptibly();
        turn.acquired = now();
        work();
        turn.released = now();
        lock.unlock();
      } catch (InterruptedException | RuntimeException e) {
        // Redisson reports an interrupt as one of several exceptions.
        if (!stopped) {
          throw e;
        }
      }
    }
    return turns;
  }

  /** Sleeps in a loop, because a park may return early. */
  private void work() {
    long left = TimeUnit.MILLISECONDS.toNanos(request.millis);
    for (long end = System.nanoTime() + left; left > 0; left = end - System.nanoTime()) {
      LockSupport.parkNanos(left);
    }
  }

  private int drawName() {
    double drawn = ThreadLocalRandom.current().nextDouble(popularity[popularity.length - 1]);
    int found = Arrays.binarySearch(popularity, drawn);
    return found >= 0 ? found : -found - 1;
  }

  private static long now() {
    Instant now = Instant.now();
    return TimeUnit.SECONDS.toNanos(now.getEpochSecond()) + now.getNano();
  }
}
