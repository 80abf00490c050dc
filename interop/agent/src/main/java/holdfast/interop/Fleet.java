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

  /** One call of an open loop. Its time is in nanoseconds since the start. */
  static final class Arrival {
    long at;
    int client;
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

  /** Starts the calls of an open loop. It is null in a closed loop. */
  private volatile Thread dispatcher;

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

  /** Makes one call per arrival: the counterpart of bench/workload_overload_fleet.go. */
  void startArrivals(Request calls) {
    long start = System.nanoTime();
    dispatcher = new Thread(() -> dispatch(calls, start));
    dispatcher.start();
  }

  /** Stops the callers, closes the clients and returns every turn. Locks may stay held. */
  List<Turn> stop() throws InterruptedException, ExecutionException {
    stopped = true;
    if (dispatcher == null) {
      threads.shutdownNow();
    } else {
      dispatcher.interrupt();
      dispatcher.join();
      // These calls time out by themselves. After interrupting them, stopping takes seconds longer.
      threads.shutdown();
    }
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
      take(
          turn,
          lock,
          () -> {
            lock.lockInterruptibly();
            return true;
          });
    }
    return turns;
  }

  private void dispatch(Request calls, long start) {
    for (Arrival arrival : calls.arrivals) {
      while (!stopped && System.nanoTime() - start < arrival.at) {
        LockSupport.parkNanos(start + arrival.at - System.nanoTime());
      }
      if (stopped) {
        return;
      }
      callers.add(threads.submit(() -> List.of(tryOnce(calls, arrival.client))));
    }
  }

  private Turn tryOnce(Request calls, int client) throws InterruptedException {
    Turn turn = new Turn();
    turn.caller = client;
    RLock lock = clients.get(client).getLock(request.names.get(0));
    take(
        turn,
        lock,
        () -> lock.tryLock(calls.waitMillis, calls.leaseMillis, TimeUnit.MILLISECONDS));
    return turn;
  }

  private interface Acquisition {
    boolean run() throws InterruptedException;
  }

  /** Acquires the lock, works and releases it, and records the times in turn. */
  private void take(Turn turn, RLock lock, Acquisition acquisition) throws InterruptedException {
    turn.requested = now();
    try {
      if (acquisition.run()) {
        turn.acquired = now();
        work();
        turn.released = now();
        lock.unlock();
      }
    } catch (InterruptedException | RuntimeException e) {
      // Redisson reports an interrupt as one of several exceptions.
      if (!stopped) {
        throw e;
      }
    }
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
