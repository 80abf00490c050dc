// Package wire tests what a plain lock sends to Redis: that its keys, fields and messages
// are Redisson's, and when it acquires with RESTORE instead of a script. For all lock
// types, it tests the order in which scripts wrap each other, and how they read their
// keys and arguments.
package wire
