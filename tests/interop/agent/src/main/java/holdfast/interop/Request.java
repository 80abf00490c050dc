package holdfast.interop;

import java.util.List;

/** One line of standard input. Fields that an operation does not use are empty. */
final class Request {
  long id;
  String op;

  /** The client to use, and the worker thread to run on. */
  String client;

  String worker;

  /**
   * A lock type (lock, fair, fenced, read, write, multi, fairMulti or red), a type of
   * Synchronizers, or rate for a rate limiter. The members of a group are in names, and may each
   * have their own client in clients.
   */
  String kind;

  List<String> names;
  List<String> clients;

  /** A wait of 0 means a single attempt. A lease of 0 selects the watchdog. */
  long waitMillis;

  long leaseMillis;

  /** The number of permits, a latch's count, or the threads of pairs or of a fleet's client. */
  int permits;

  /** A rate limiter's settings. Its rate is in permits, and its interval or TTL in millis. */
  boolean perClient;

  long keepAliveMillis;
  boolean keepState;

  /** The permit IDs of a permit semaphore. */
  List<String> ids;

  /** Whether a lock() of the worker can be interrupted. */
  boolean interruptible;

  /** For open: whether the addresses are the nodes of a cluster. */
  boolean cluster;

  List<String> addresses;

  /** The replicas of the one address. They select master/replica mode. */
  List<String> replicas;

  long watchdogMillis;
  long fairWaitMillis;

  /** Whether Redisson uses its default numbers of threads and connections. */
  boolean defaults;

  String prefix;

  /** For openFleet: the number of clients, and the skew of the access to the names. */
  int fleetSize;

  double zipfExponent;

  /** For startArrivals: the calls, in time order. */
  List<Fleet.Arrival> arrivals;

  List<Fleet.GroupCaller> groupCallers;

  LimiterLoad limiterLoad;

  /** The duration of stress or pairs, of a fleet's critical section, or of setWithTTL's TTL. */
  long millis;

  long seed;
  List<Stress.Target> targets;
}
