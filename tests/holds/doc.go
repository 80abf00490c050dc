// Package holds tests the life of a hold. It is renewed for as long as it should be and
// no longer, its loss is reported in time, and Close or the death of its process does not
// release the lock early. The package also tests the features that build on holds (Do,
// Lead, NamedLocks, transfers, fencing tokens and call sites), and how a client handles
// unusual names and invalid arguments.
package holds
