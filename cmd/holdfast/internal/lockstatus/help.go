package lockstatus

// StatusHelp describes the JSON form of a [Status], for the help of a command.
const StatusHelp = `--json prints an array. Times are in milliseconds, and null means unknown.
  name            without --prefix; escaped if it is not UTF-8
  kind            plain, fair, rw, free, other (not a lock), semaphore, permits,
                  latch, ratelimiter, or number (an unidentified integer)
  holders, more   up to 1,000 holders, and the number omitted. Each has owner,
                  count, held_ms, renewed_ms (time since the renewal), writes,
                  client, site, trace_id, span_id, and lease_ms for permits. In
                  show, it also has its value, if any. A value that is not UTF-8
                  is escaped, and value_base64 has the exact bytes.
  lease_ms        remaining lease (the shortest, for permits); null if the lock
                  is free or does not expire
  value           free permits, the count of a latch, or an integer
  limiter         rate, interval_ms, per_client, keep_alive_ms, expires_ms and
                  next_permit_ms, or problem if it is damaged. value_at_least
                  and next_permit_at_least mark lower bounds.
  waiters         number of waiting clients, or callers for a fair lock
  waiting         the waiters; complete only in show. Each has waits_ms, client,
                  and either callers, or a queue entry's owner and kept_ms (time
                  until it expires).
  deadlocked      in show: whether the lock is in a cycle
  deadlocks       in show: the cycles that block it; see "deadlocks --help"
  recovery_delay  in show, during a recovery delay: left_ms, which is null if
                  too few replicas are online
  failover_grace  in show, during a failover grace period: left_ms
A client has id, redisson for Java, and name, host, pid, program and version if
it has published them.`

// DeadlockHelp describes the JSON form of a [Deadlock], for the help of a command.
const DeadlockHelp = `--json prints an array of deadlocks:
  cycle     its calls. Each has client (see "show --help"), owner, holds,
            hold_site, waits_for, mode, wait_site and waits_ms.
  behind    the named locks that are stuck behind it
  possible  true for a possible deadlock`
