// Package wire tests that the keys, fields and messages of a plain lock are Redisson's,
// whether it is acquired by a script or with RESTORE.
package wire
