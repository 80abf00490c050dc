package holdfast.interop;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.redisson.api.RRateLimiter;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;

/**
 * The benchmark's rate limiter workloads: each thread requests one permit after another. The fields
 * are those of limiterLoad in bench/peer_limiter.go, and all times are nanoseconds.
 */
final class LimiterLoad {
  private int callers;
  private int names;
  private long rate;
  private long interval;
  private String outcome;
  private long callsEach;
  private long warmUp;
  private long window;

  /** The fields of limiterResult. */
  static final class Result {
    double perSecond;
    long total;
    final List<Long> grants = new ArrayList<>();
  }

  Result run(RedissonClient redisson) throws InterruptedException, ExecutionException {
    long start = System.nanoTime();
    List<RRateLimiter> limiters = new ArrayList<>();
    for (int i = 0; i < names; i++) {
      limiters.add(redisson.getRateLimiter("limiter:" + i));
      limiters.get(i).trySetRate(RateType.OVERALL, rate, Duration.ofNanos(interval));
    }
    ExecutorService threads = Executors.newFixedThreadPool(callers);
    try {
      List<Future<Result>> results = new ArrayList<>();
      for (int i = 0; i < callers; i++) {
        RRateLimiter limiter = limiters.get(i % names);
        results.add(threads.submit(() -> work(limiter, start)));
      }
      Result all = new Result();
      for (Future<Result> future : results) {
        Result one = future.get();
        all.perSecond += one.perSecond;
        all.total += one.total;
        all.grants.addAll(one.grants);
      }
      return all;
    } finally {
      threads.shutdown();
    }
  }

  private Result work(RRateLimiter limiter, long start) {
    Result result = new Result();
    long elapsed = 0;
    while (callsEach > 0 ? result.total < callsEach : elapsed < warmUp + window) {
      if (outcome.equals("awaited")) {
        limiter.acquire();
        result.grants.add(System.nanoTime() - start);
      } else if (limiter.tryAcquire() != outcome.equals("granted")) {
        throw new IllegalStateException("a call was not " + outcome);
      }
      result.total++;
      elapsed = System.nanoTime() - start;
      if (elapsed >= warmUp && elapsed < warmUp + window) {
        result.perSecond += 1e9 / window;
      }
    }
    return result;
  }
}
