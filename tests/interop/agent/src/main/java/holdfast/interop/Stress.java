package holdfast.interop;

import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.TimeUnit;
import org.redisson.api.RLock;
import org.redisson.api.RScript;
import org.redisson.client.codec.StringCodec;

/**
 * One worker of the stress test. It acquires locks in random ways, and increments a counter
 * non-atomically for each name that the lock covers. A marker key detects a second holder
 * immediately, and the counter reveals a lost update at the end.
 */
final class Stress {
  /** A lock that the workers can choose, with the names that it covers. */
  static final class Target {
    String kind;
    List<String> names;
  }

  /** Counts the work of one worker. */
  static final class Stats {
    int sections;
    int refused;
    List<Integer> perTarget = new ArrayList<>();
    List<String> violations = new ArrayList<>();
  }

  private static final long WAIT = 5_000;
  private static final long LEASE = 20_000;

  private final Clients clients;
  private final Request request;
  private final Random random;
  private final RScript script;
  private final Stats stats = new Stats();

  Stress(Clients clients, Request request) {
    this.clients = clients;
    this.request = request;
    this.random = new Random(request.seed);
    this.script = clients.get(request.client).getScript(StringCodec.INSTANCE);
    request.targets.forEach(target -> stats.perTarget.add(0));
  }

  Stats run() {
    long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(request.millis);
    while (System.nanoTime() < end) {
      int chosen = random.nextInt(request.targets.size());
      try {
        runOnce(chosen);
      } catch (Exception e) {
        recordViolation(request.targets.get(chosen) + ": " + e);
      }
    }
    return stats;
  }

  private void runOnce(int chosen) throws InterruptedException {
    Target target = request.targets.get(chosen);
    RLock lock = Locks.of(clients, request.client, request.clients, target.kind, target.names);
    if (!acquire(lock)) {
      stats.refused++;
      return;
    }
    boolean reenter = random.nextInt(4) == 0;
    if (reenter) {
      lock.lock();
    }
    try {
      for (String name : target.names) {
        criticalSection(name);
      }
      stats.sections++;
      stats.perTarget.set(chosen, stats.perTarget.get(chosen) + 1);
    } finally {
      if (reenter) {
        lock.unlock();
      }
      lock.unlock();
    }
  }

  private boolean acquire(RLock lock) throws InterruptedException {
    switch (random.nextInt(4)) {
      case 0:
        lock.lock();
        return true;
      case 1:
        return lock.tryLock(WAIT, TimeUnit.MILLISECONDS);
      case 2:
        return lock.tryLock(WAIT, LEASE, TimeUnit.MILLISECONDS);
      default:
        return lock.tryLock();
    }
  }

  private void criticalSection(String name) {
    String me = "java " + Thread.currentThread().getName();
    String other =
        eval("return redis.call('SET', KEYS[1], ARGV[1], 'NX') and '' or redis.call('GET', KEYS[1])", "inside:{" + name + "}", me);
    if (!other.isEmpty()) {
      recordViolation(name + ": got marker " + other + ", want none when " + me + " enters");
    }
    String count = eval("return redis.call('GET', KEYS[1]) or '0'", "count:{" + name + "}");
    eval("return redis.call('SET', KEYS[1], ARGV[1]) and ''", "count:{" + name + "}", String.valueOf(Long.parseLong(count) + 1));
    eval("redis.call('DEL', KEYS[1]) return ''", "inside:{" + name + "}");
  }

  /** Runs a script on the master, because a plain read may go to a replica. */
  private String eval(String text, String key, Object... args) {
    return script.eval(RScript.Mode.READ_WRITE, text, RScript.ReturnType.VALUE, List.of(key), args);
  }

  private void recordViolation(String message) {
    if (stats.violations.size() < 10) {
      stats.violations.add(message);
    }
  }
}
