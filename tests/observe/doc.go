// Package observe tests WithValue, HolderOf and Observe beyond the conformance suite. A
// value is reported only with its own hold, also when commands are lost or duplicated.
// Observers continue through faults, share their requests and do not hinder waiters.
//
// The tests run in virtual time. Package cluster covers slot migrations, and package
// permissions the ACL.
package observe
