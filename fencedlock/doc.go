// Package fencedlock is the fenced lock, Redisson's FencedLock: a plain lock that gives each hold a fencing token, a number that is
// larger than that of every hold before it. The resource that the lock guards keeps the largest one that it has seen, and refuses
// smaller ones. So a holder that was paused, or cut off, cannot write after the next one.
//
// # What it promises
//
// All that a plain lock promises (package rlock), and that tokens grow. They do so also after Redis has lost the last one, by a
// restart or a failover say, as far as the clocks of its servers agree: a new token is one more than the last, or the server's time
// in microseconds, whichever is larger.
//
// Tokens are int64 values. If the stored token is not one, or is already the largest,
// acquiring fails with an error and changes nothing.
//
// What it does not promise: larger tokens for Java processes after such a loss. Redisson counts from the last token on, and from 1
// where there is none. Once a Go process has acquired the lock, Java's go on from there.
//
// # In Redis
//
//	orders                              hash     owner -> hold count, with the lease as TTL
//	redisson_lock_token:{orders}        string   the last token; it stays after a release
//	redisson_lock__channel:{orders}     channel  "0" when the lock is freed
//
// These are Redisson's. WithTokenRetention gives the token a TTL.
//
// # What is different from Redisson, and why
//
// A hold has one token, which re-entered ones share; Redisson has a new one for each, so the outer one's writes
// would be refused after an inner one's. An acquire that is executed twice has one token. A lock is not handed over within a
// client: each acquisition needs a token of its own.
package fencedlock
