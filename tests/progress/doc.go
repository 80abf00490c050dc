// Package progress tests that locks, semaphores and rate limiters keep serving callers under
// any load.
//
// Calls arrive in an open loop: at random times, whether or not earlier calls were served.
// Pools of workers are the exception. Each call gives up after its wait. The tests run in
// virtual time on a real server, so their rates and durations do not depend on the speed of
// the machine.
//
// # Overload
//
// Each seed draws a lock type, 1 to 32 clients, a round trip of 0.1 to 20 ms, open-loop
// arrivals at 0.5 to 20 times capacity, hold times, request sizes, a wait or a deadline,
// a fixed or renewed lease, and a stall of Redis of up to 2 s. The test compares the
// acquisitions with those of an ideal lock that gets the same calls and needs two round
// trips for each turn, or one or two more for a quorum or multi lock. It also checks for
// idle time, starvation, order, lost holds and the number of requests. Some scenarios mix
// multi locks with callers of one member, and omit the check for idle time, because a
// multi lock cannot use every turn. For a multi lock on several servers, that check
// begins when every client has made its first call, because first attempts take members
// from each other. "make test-rest" runs one seed for each lock type.
//
// Rate limiters get the arrivals and stalls of single locks, at 1 to 30 permits per 20 ms
// to 2 s or more. The test checks the limit, throughput, deadlines, starvation and the
// number of requests.
//
// Another test counts the completed work of requests that time out, and requires 90% of
// that of a simulated polling lock. Seeds from 30000 to 39999 draw a fixed pool of
// workers, which cancel their contexts at different points and must have about as few
// timeouts as with a fair lock.
//
// # Backlogs
//
// Seeds from 40000 to 49999 test the recovery from a backlog, with every lock type and 2,
// 6, 20 or 64 clients. They make 700 to 1,400 calls a second, or half as many for multi
// and quorum locks, on 200 to 400 evenly used names. The wait is 1 to 3 s for the first
// 36 seeds, and 4 to 12 s for the next. The load continues for the whole wait of the
// calls that count. Here Redis has a finite capacity: every command takes the same
// service time, including those inside scripts. Each run first counts its commands, and
// sets that time so that the load needs the guaranteed share of the capacity. The flag
// "-utilization 0.6" tries another share. Another test makes Redis two or three times
// slower for 25 s, and requires a recovery within 10 s.
//
// # Applications
//
// Seeds from 20000 to 29999 draw a whole application:
//
//   - 20 to 1,000 plain, fair or quorum locks with skewed popularity, in random
//     alphabetical order. One name is hot, and gets up to six times its capacity.
//   - Single locks and multi locks that need the hot name, and bystanders that do not:
//     single locks, and multi locks of 2 to 500 members.
//   - A latency for each server, and often a fault: a server that becomes slow, a stall,
//     or an outage with a retry policy.
//   - Callers that cancel, work that stops with its context, and the minimal ACL.
//
// The test checks exclusion, errors and the limit of each wait. If there is neither a
// fault nor a large multi lock, and waits last at least 20 turns, about 98% of the
// bystanders must acquire.
//
// # Ordinary loads
//
// Seeds from 50000 on load each of 8 to 200 names to between 30 and 80% of its capacity,
// with waits from three turns upward. Redis is idle, but most seeds draw jitter, a sudden
// rise in latency, one slow client or a busy connection pool. Each has a simple control:
//
//   - Single locks (from 50000) are compared with the last release; see "make compare".
//   - Multi locks (from 60000) are repeated with nested locks. They must serve nine
//     tenths of the calls that those serve within half of the wait, and must not make
//     more single locks fail.
package progress
