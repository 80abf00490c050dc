// Package otherdata keeps locks from deleting the application's data. A lock's key is its
// name, so a program that locks "user:42" may also store a hash there.
//
//	check.lua        tells a lock from other data, for the other scripts
//	guard.lua        makes a force-unlock refuse other data
//	leave.lua        replaces the last release, or a PassOn, that finds other data
//	restore_ttl.lua  returns a TTL that turns out to have been the application's
//
// A key of another type needs no check, because every script reads the key as a hash before
// it writes. The scripts of a sole owner call this package only if the hash has more fields
// than they have written.
//
// # Recognizing a lock
//
// Redisson's format has no marker. A hash counts as a lock if it has one owner, or any
// number of them and a "mode" of "read" or "write". An owner is "<client>:<number>", with
// ":write" after a writer's, and one of these applies:
//
//   - The client is a UUID, as in Redisson and by default.
//   - The field's value is a count, and the number has 10 to 16 digits, or at least 14 if
//     the key has no lease. holdfast's numbers have 16 digits. With WithClientID, earlier
//     versions started anywhere below 2^52, so one in 4.5 million had fewer than 10.
//
// A reader samples three fields, unless it is about to shorten the TTL. Above 250,000 fields,
// every script does. A sample of more than 32 fields needs HRANDFIELD and Redis 7.0. If the
// fields cannot be read, a hash up to that size counts as a lock if it has a lease and a
// plausible size and mode.
//
// # Who may trust the lock
//
// Only an owner's last release removes its field, and its holder no longer trusts the lock
// by then. A lost reply or a duplicate therefore matters no more than for any release. While
// an owner remains, so does the mode, and the TTL only grows. A hold thus stays exclusive
// even if the application deletes its data again. Afterwards, the data keeps all locks out,
// except for Redisson's read/write lock, which enters any hash without a mode.
//
// # The TTL
//
// A script cannot tell a lease from a TTL that the application has set. The last release
// therefore removes either, atomically, and reports it. The client knows the lease, and
// restores any other TTL. If that fails, the data is kept too long instead of being lost. So
// is the data under a read/write lock, whose TTL may be the lease of any reader.
//
// While an owner remains, the key keeps its lease. Otherwise a dead owner would hold the lock
// forever, even after the application has removed its data. Data therefore expires with the
// lease if an owner never releases: after a crash, or if a fixed lease ends first.
package otherdata
