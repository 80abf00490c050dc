// Package fairlock tests that a fair lock is granted in order of arrival, also when
// waiters die, give up or lose replies.
package fairlock
