package holdfast.interop;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.api.RCountDownLatch;
import org.redisson.api.RPermitExpirableSemaphore;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;

/** Executes one request on a semaphore, a permit semaphore ("permits") or a latch. */
final class Synchronizers {
  private final RedissonClient redisson;
  private final Request request;
  private final String name;

  Synchronizers(RedissonClient redisson, Request request) {
    this.redisson = redisson;
    this.request = request;
    this.name = request.names.get(0);
  }

  static boolean has(String kind) {
    return kind != null && List.of("semaphore", "permits", "latch").contains(kind);
  }

  Object run() throws InterruptedException {
    switch (request.kind) {
      case "semaphore":
        return semaphore(redisson.getSemaphore(name));
      case "permits":
        return permits(redisson.getPermitExpirableSemaphore(name));
      default:
        return latch(redisson.getCountDownLatch(name));
    }
  }

  private Object semaphore(RSemaphore semaphore) throws InterruptedException {
    switch (request.op) {
      case "set":
        return semaphore.trySetPermits(request.permits);
      case "setWithTTL":
        return semaphore.trySetPermits(request.permits, Duration.ofMillis(request.millis));
      case "add":
        semaphore.addPermits(request.permits);
        return true;
      case "acquire":
        semaphore.acquire(request.permits);
        return true;
      case "tryAcquire":
        return semaphore.tryAcquire(request.permits, request.waitMillis, TimeUnit.MILLISECONDS);
      case "release":
        semaphore.release(request.permits);
        return true;
      case "available":
        return semaphore.availablePermits();
      case "drain":
        return semaphore.drainPermits();
      default:
        throw new IllegalArgumentException("no such op of a semaphore: " + request.op);
    }
  }

  private Object permits(RPermitExpirableSemaphore semaphore) throws InterruptedException {
    switch (request.op) {
      case "set":
        return semaphore.trySetPermits(request.permits);
      case "resize":
        semaphore.setPermits(request.permits);
        return true;
      case "add":
        semaphore.addPermits(request.permits);
        return true;
      case "acquire":
        if (request.leaseMillis > 0) {
          return semaphore.acquire(request.permits, request.leaseMillis, TimeUnit.MILLISECONDS);
        }
        return semaphore.acquire(request.permits);
      case "tryAcquire":
        return semaphore.tryAcquire(
            request.permits, request.waitMillis, request.leaseMillis, TimeUnit.MILLISECONDS);
      case "release":
        return semaphore.tryRelease(request.ids);
      case "available":
        return semaphore.availablePermits();
      case "acquired":
        return semaphore.acquiredPermits();
      default:
        throw new IllegalArgumentException("no such op of a permit semaphore: " + request.op);
    }
  }

  private Object latch(RCountDownLatch latch) throws InterruptedException {
    switch (request.op) {
      case "set":
        return latch.trySetCount(request.permits);
      case "countDown":
        latch.countDown();
        return true;
      case "await":
        if (request.waitMillis > 0) {
          return latch.await(request.waitMillis, TimeUnit.MILLISECONDS);
        }
        latch.await();
        return true;
      case "count":
        return latch.getCount();
      case "delete":
        return latch.delete();
      default:
        throw new IllegalArgumentException("no such op of a latch: " + request.op);
    }
  }
}
