// Package adapters implements the lock interfaces of other libraries with holdfast. Copy
// the adapter that you need. The subdirectories have the recipes that use database/sql.
//
// When writing your own adapter:
//
//   - To unlock by name, use Client.NamedLocks. After a loss, a map of holds would release
//     the next caller's lock.
//   - If the interface has no context, time out before the library does. A lock acquired
//     later would never be released.
//   - Avoid "d.hold, err = lock.Lock(ctx)". A failure sets the field to nil, and the next
//     Unlock panics.
//   - If the library unlocks after a canceled write, detach that write from its context, as
//     [Certificates.Store] does. Otherwise it can take effect under the next holder.
package adapters
