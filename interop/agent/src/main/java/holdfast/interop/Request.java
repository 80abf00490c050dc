package holdfast.interop;

import java.util.List;

/** One line of standard input. What an op does not need stays empty. */
final class Request {
  long id;
  String op;

  /** The client to use, and the worker thread to run on. */
  String client;

  String worker;

  /**
   * lock, fair, fenced, read, write, multi or red, over these names; for red each name may have a client of its own. Or one
   * of Synchronizers.
   */
  String kind;

  List<String> names;
  List<String> clients;

  /** 0: no wait, or the watchdog. */
  long waitMillis;

  long leaseMillis;

  /** Of a semaphore: how many. Of a latch: its count. Of pairs, and of a fleet's client: how many threads. */
  int permits;

  /** Of a permit semaphore. */
  List<String> ids;

  /** Whether a lock() of the worker can be interrupted. */
  boolean interruptible;

  /** Of open. */
  boolean cluster;

  List<String> addresses;

  /** The replicas of the one address. They select master/replica mode. */
  List<String> replicas;

  long watchdogMillis;
  long fairWaitMillis;

  /** Whether Redisson gets as many threads and connections as it wants. */
  boolean defaults;

  String prefix;

  /** Of openFleet: the number of clients, and the skew of the access to the names. */
  int fleetSize;

  double zipfExponent;

  /** Of stress and pairs: how long they run. Of openFleet: how long a critical section takes. */
  long millis;

  long seed;
  List<Stress.Target> targets;
}
