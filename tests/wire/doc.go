// Package wire tests what a plain lock sends to Redis: that its keys, fields and messages
// are Redisson's, and when it acquires with RESTORE instead of a script.
package wire
