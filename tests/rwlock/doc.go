// Package rwlock tests that readers share a lock and writers exclude everyone else, also
// when holders and waiters die or lose replies.
package rwlock
