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
import org.redisson.RedissonMultiLock;
import org.redisson.RedissonRedLock;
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

    Turn withName(int other) {
      Turn copy = new Turn();
      copy.caller = caller;
      copy.name = other;
      copy.requested = requested;
      copy.acquired = acquired;
      copy.released = released;
      return copy;
    }
  }

  /** See groupCaller in bench/workload_group_fleet.go. Durations are in nanoseconds. */
  static final class GroupCaller {
    int client;
    int first;
    int names;
    int size;
    boolean fair;
    long wait;
    long pause;
    long work;
    long spread;
  }

  /** One call of an open loop. Its time is in nanoseconds since the start. */
  static final class Arrival {
    long at;
    int client;
  }

  private final Request request;

  /** Each client of the fleet is one Redisson client per server. */
  private final List<List<RedissonClient>> clients = new ArrayList<>();

  private final List<Future<List<Turn>>> callers = new ArrayList<>();
  private final ExecutorService threads = Executors.newCachedThreadPool();

  // The clients share these, because hundreds of default clients need thousands of threads.
  private final EventLoopGroup eventLoops = new NioEventLoopGroup();
  private final ExecutorService listeners = Executors.newFixedThreadPool(16);

  /** The running sum of the names' Zipf weights. */
  private final double[] popularity;

  private volatile boolean stopped;

  /** Whether any caller uses a multi lock or a RedLock. */
  private volatile boolean usesGroups;

  /** Starts the calls of an open loop. It is null in a closed loop. */
  private volatile Thread dispatcher;

  /** Connects the clients. */
  Fleet(Request request) {
    this.request = request;
    usesGroups = request.addresses.size() > 1;
    popularity = new double[request.names.size()];
    Arrays.setAll(popularity, i -> Math.pow(i + 1, -request.zipfExponent));
    Arrays.parallelPrefix(popularity, Double::sum);
    for (int i = 0; i < request.fleetSize; i++) {
      clients.add(request.addresses.stream().map(this::connect).toList());
    }
  }

  private RedissonClient connect(String address) {
    Config config = new Config().setEventLoopGroup(eventLoops).setExecutor(listeners);
    config.useSingleServer().setAddress(address).setConnectionMinimumIdleSize(request.permits);
    return Redisson.create(config);
  }

  void start() {
    for (int i = 0; i < clients.size() * request.permits; i++) {
      int caller = i;
      callers.add(threads.submit(() -> contend(caller / request.permits, caller)));
    }
  }

  /** Starts callers of several names: the counterpart of bench/workload_group_fleet.go. */
  void startGroupCallers(List<GroupCaller> all) {
    usesGroups = true;
    for (int i = 0; i < all.size(); i++) {
      int caller = i;
      callers.add(threads.submit(() -> contend(all.get(caller), caller)));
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
    if (usesGroups) {
      // Let each caller finish its turn. A multi lock can swallow an interrupt, and then wait
      // indefinitely for a member that an interrupted caller has left locked.
      threads.shutdown();
    } else if (dispatcher == null) {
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
      clients.forEach(client -> client.forEach(RedissonClient::shutdown));
      listeners.shutdown();
      eventLoops.shutdownGracefully(0, 1, TimeUnit.SECONDS).await();
    }
  }

  private List<Turn> contend(int client, int caller) throws InterruptedException {
    List<Turn> turns = new ArrayList<>();
    while (!stopped) {
      Turn turn = new Turn();
      turns.add(turn);
      turn.caller = caller;
      turn.name = drawName();
      RLock lock = lock(client, turn.name);
      take(turn, lock, work(), () -> acquire(lock, 0));
    }
    return turns;
  }

  private List<Turn> contend(GroupCaller c, int caller) throws InterruptedException {
    RedissonClient client = clients.get(c.client).get(0);
    ThreadLocalRandom random = ThreadLocalRandom.current();
    List<Turn> turns = new ArrayList<>();
    while (!stopped) {
      sleep(random.nextLong(2 * c.pause + 1));
      int[] names =
          random.ints(c.first, c.first + c.names).distinct().limit(c.size).sorted().toArray();
      RLock[] members =
          Arrays.stream(names)
              .mapToObj(request.names::get)
              .map(name -> c.fair ? client.getFairLock(name) : client.getLock(name))
              .toArray(RLock[]::new);
      RLock lock = c.size == 1 ? members[0] : new RedissonMultiLock(members);
      Turn turn = new Turn();
      turn.caller = caller;
      long work = c.work + random.nextLong(-c.spread, c.spread + 1);
      take(turn, lock, work, () -> acquire(lock, c.wait));
      if (turn.acquired == 0) {
        turn.released = now();
      }
      Arrays.stream(names).mapToObj(turn::withName).forEach(turns::add);
    }
    return turns;
  }

  /** Returns a plain lock, or a lock of the request's kind with that name on every server. */
  @SuppressWarnings("deprecation") // RedLock is deprecated but still in use
  private RLock lock(int client, int name) {
    RLock[] members =
        clients.get(client).stream()
            .map(server -> server.getLock(request.names.get(name)))
            .toArray(RLock[]::new);
    if (members.length == 1) {
      return members[0];
    }
    return request.kind.equals("red") ? new RedissonRedLock(members) : new RedissonMultiLock(members);
  }

  /** Waits for the lock for that many nanoseconds, or without a limit if that is 0. */
  private static boolean acquire(RLock lock, long wait) throws InterruptedException {
    if (wait > 0) {
      return lock.tryLock(wait, TimeUnit.NANOSECONDS);
    }
    lock.lockInterruptibly();
    return true;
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
    RLock lock = lock(client, 0);
    take(
        turn,
        lock,
        work(),
        () -> lock.tryLock(calls.waitMillis, calls.leaseMillis, TimeUnit.MILLISECONDS));
    return turn;
  }

  private interface Acquisition {
    boolean run() throws InterruptedException;
  }

  /** Acquires the lock, works and releases it, and records the times in turn. */
  private void take(Turn turn, RLock lock, long work, Acquisition acquisition)
      throws InterruptedException {
    turn.requested = now();
    try {
      if (acquisition.run()) {
        turn.acquired = now();
        sleep(work);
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

  private long work() {
    return TimeUnit.MILLISECONDS.toNanos(request.millis);
  }

  /** Sleeps in a loop, because a park may return early. */
  private static void sleep(long nanos) {
    long left = nanos;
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
