// Package holds tests that a hold is renewed for as long as it should be and no longer,
// that its loss is reported in time, and that Close or the death of its process does not
// release the lock early. The package also tests the features that build on holds (Do,
// Lead, NamedLocks, transfers, fencing tokens and call sites), and how a client handles
// unusual names and invalid arguments.
package holds
