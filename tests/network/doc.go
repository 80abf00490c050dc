// Package network tests that lost replies, late commands, dead connections, script
// flushes and pauses never produce two holders, or a lock that stays held without a
// holder. It also tests TLS, and the durations that are sent to Redis.
package network
