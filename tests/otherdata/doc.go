// Package otherdata tests that no lock deletes or expires the application's data under its
// name, whether that was stored before or during a hold, and that real locks are still
// recognized.
package otherdata
