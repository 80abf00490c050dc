// Package network tests that lost replies, late commands, dead connections, script
// flushes and pauses never produce two holders, or a lock that stays held without a
// holder. It also tests a frozen cluster master, variations of the application's Redis
// client, TLS, and the durations that are sent to Redis.
package network
