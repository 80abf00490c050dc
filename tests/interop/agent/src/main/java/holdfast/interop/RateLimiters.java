package holdfast.interop;

import java.time.Duration;
import org.redisson.api.RRateLimiter;
import org.redisson.api.RateLimiterConfig;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.api.ratelimiter.RateLimiterArgs;

/** Executes one request on a rate limiter. */
final class RateLimiters {
  private final RRateLimiter limiter;
  private final Request request;

  RateLimiters(RedissonClient redisson, Request request) {
    this.limiter = redisson.getRateLimiter(request.names.get(0));
    this.request = request;
  }

  Object run() {
    RateType type = request.perClient ? RateType.PER_CLIENT : RateType.OVERALL;
    Duration interval = Duration.ofMillis(request.millis);
    Duration keepAlive = Duration.ofMillis(request.keepAliveMillis);
    switch (request.op) {
      case "trySetRate":
        return limiter.trySetRate(type, request.permits, interval, keepAlive);
      case "setRate":
        limiter.setRate(type, request.permits, interval, keepAlive);
        return true;
      case "updateRate": // since Redisson 4.4.0
        return limiter.updateRate(
            RateLimiterArgs.of(type, request.permits, interval)
                .keepAliveTime(keepAlive)
                .keepState(request.keepState));
      case "config":
        RateLimiterConfig config = limiter.getConfig();
        return config.getRateType() + " " + config.getRate() + "/" + config.getRateInterval();
      case "acquire":
        limiter.acquire(request.permits);
        return true;
      case "tryAcquire":
        return limiter.tryAcquire(request.permits);
      case "release":
        limiter.release(request.permits);
        return true;
      case "available":
        return limiter.availablePermits();
      case "expire":
        return limiter.expire(interval);
      case "clearExpire":
        return limiter.clearExpire();
      case "delete":
        return limiter.delete();
      default:
        throw new IllegalArgumentException("no such op of a rate limiter: " + request.op);
    }
  }
}
