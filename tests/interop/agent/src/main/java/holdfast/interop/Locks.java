package holdfast.interop;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.api.RFencedLock;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;

/** Executes one request on the worker thread that owns the lock. */
final class Locks {
  private final Clients clients;
  private final Request request;

  Locks(Clients clients, Request request) {
    this.clients = clients;
    this.request = request;
  }

  Object run() throws InterruptedException {
    if (request.op.equals("stress")) {
      return new Stress(clients, request).run();
    }
    if (Synchronizers.has(request.kind)) {
      return new Synchronizers(clients.get(request.client), request).run();
    }
    if ("rate".equals(request.kind)) {
      return new RateLimiters(clients.get(request.client), request).run();
    }
    RLock lock = lock();
    switch (request.op) {
      case "lock":
        return acquire(lock);
      case "tryLock":
        return tryLock(lock);
      case "unlock":
        lock.unlock();
        return true;
      case "forceUnlock":
        return lock.forceUnlock();
      case "isLocked":
        return lock.isLocked();
      case "isHeld":
        return lock.isHeldByCurrentThread();
      case "holdCount":
        return lock.getHoldCount();
      case "token":
        return ((RFencedLock) lock).getToken();
      case "ttl":
        return lock.remainTimeToLive();
      default:
        throw new IllegalArgumentException("no such op: " + request.op);
    }
  }

  private Object acquire(RLock lock) throws InterruptedException {
    if (request.interruptible && request.leaseMillis > 0) {
      lock.lockInterruptibly(request.leaseMillis, TimeUnit.MILLISECONDS);
    } else if (request.interruptible) {
      lock.lockInterruptibly();
    } else if (request.leaseMillis > 0) {
      lock.lock(request.leaseMillis, TimeUnit.MILLISECONDS);
    } else {
      lock.lock();
    }
    return true;
  }

  private boolean tryLock(RLock lock) throws InterruptedException {
    if (request.leaseMillis > 0) {
      return lock.tryLock(request.waitMillis, request.leaseMillis, TimeUnit.MILLISECONDS);
    }
    if (request.waitMillis > 0) {
      return lock.tryLock(request.waitMillis, TimeUnit.MILLISECONDS);
    }
    return lock.tryLock();
  }

  private RLock lock() {
    return of(clients, request.client, request.clients, request.kind, request.names);
  }

  /** Returns a lock of the given kind. If members is not empty, it names each member's client. */
  @SuppressWarnings("deprecation") // RedLock is deprecated but still in use
  static RLock of(Clients clients, String client, List<String> members, String kind, List<String> names) {
    RedissonClient redisson = clients.get(client);
    switch (kind) {
      case "lock":
        return redisson.getLock(names.get(0));
      case "fenced":
        return redisson.getFencedLock(names.get(0));
      case "fair":
        return redisson.getFairLock(names.get(0));
      case "read":
        return redisson.getReadWriteLock(names.get(0)).readLock();
      case "write":
        return redisson.getReadWriteLock(names.get(0)).writeLock();
      default:
        List<RLock> locks = new ArrayList<>();
        for (int i = 0; i < names.size(); i++) {
          boolean own = members != null && !members.isEmpty();
          RedissonClient member = own ? clients.get(members.get(i)) : redisson;
          String name = names.get(i);
          locks.add(kind.equals("fairMulti") ? member.getFairLock(name) : member.getLock(name));
        }
        RLock[] all = locks.toArray(new RLock[0]);
        return kind.equals("red") ? redisson.getRedLock(all) : redisson.getMultiLock(all);
    }
  }
}
